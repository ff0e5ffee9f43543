# C types for the compiled build of observations.py.

import cython

from raft_dissect.observed.activity cimport Activity, Timeline


cdef class ObservedConnection:
    cdef public Activity sent, served, answered, first
    cdef public object observations, client, server, accepted, found, handshake, saturation, hello, alert, end
    cdef public object round_trips, keep_alive, client_ns
    cdef public bint is_acknowledged, is_encrypted, is_fatal, is_half_open, is_synthesized, is_over
    cdef object _idle_ns

    cpdef note_ack(self, by_client, time_ns, has_payload)
    cpdef timeline(self, str evidence_kind)
    cdef list places(self, str evidence_kind)
    cdef _outcome_of_hello(self)
    cdef list _lifetime(self, Activity payload, of_client)


cdef class Connections:
    cdef public list open, ends, losses, aborts, fatal_alerts
    cdef public object first_opened_ns
    cdef public set files
    cdef list _end_times
    cdef dict _finished
    cdef Py_ssize_t _limit
    cdef object _round_trips

    cdef Timeline _timeline(self, evidence_kind)
    cdef list _ending(self)

    @cython.locals(connection=ObservedConnection)
    cdef _reduce(self)

    cdef _absorb(self, ObservedConnection connection)
    cdef _add_end(self, end)
