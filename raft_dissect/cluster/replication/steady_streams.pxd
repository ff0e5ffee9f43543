# C types for steady_streams.py.
# Terms and indexes stay Python objects, because they can overflow a signed 64-bit integer.

import cython

from raft_dissect.cluster.replication.logs cimport ServerLog, Logs
from raft_dissect.cluster.replication.progress cimport Progress
from raft_dissect.cluster.replication.recent cimport RecentTerms
from raft_dissect.cluster.leadership.leader_term cimport LeaderTerm
from raft_dissect.values.batches cimport MessageBatch
from raft_dissect.values.steady cimport Template
from raft_dissect.values.messages cimport Message

cdef bytes _NOT_STALE
cdef Py_ssize_t _APPEND_LENGTH, _PREAMBLE_LENGTH
cdef object _unpack_entry, _new_tuple


cdef class SteadyStream:
    cdef str name
    cdef Template template
    cdef unsigned long long term
    cdef object flow
    cdef object sender
    cdef object since
    cdef long long since_ns
    cdef Logs logs
    cdef ServerLog log
    cdef object pair
    cdef RecentTerms sent
    cdef list pending
    cdef Progress progress
    cdef public long long order
    cdef long long rows
    cdef long long size
    cdef long long seen_ns
    cdef long long seen_frame
    cdef long seen_file

    cpdef bint take(self, MessageBatch batch, Py_ssize_t row, long long order) except -1
    cdef bint continues(self, MessageBatch batch, Py_ssize_t row) except -1

    @cython.locals(time_ns="long long", frame="long long", latest_ns="long long")
    cdef count(self, MessageBatch batch, Py_ssize_t row, long file, long long order)


cdef class Appends(SteadyStream):
    cdef object follower
    cdef object elections
    cdef LeaderTerm leader_term
    cdef bint fresh
    cdef bint stale

    @cython.locals(
        size=Py_ssize_t, at=Py_ssize_t, end=Py_ssize_t, file=long, data=bytes, whole=bint, message=Message,
        time_ns="long long", frame="long long", entries="unsigned long long",
    )
    cpdef bint take(self, MessageBatch batch, Py_ssize_t row, long long order) except -1


cdef class Results(SteadyStream):
    cdef object leader
    cdef bint led
    cdef object elections
    cdef object replication
    cdef long long answered_ns
    cdef long long answered_frame
    cdef long answered_file

    @cython.locals(file=long, time_ns="long long", frame="long long")
    cpdef bint take(self, MessageBatch batch, Py_ssize_t row, long long order) except -1


@cython.locals(steady=SteadyStream)
cpdef Py_ssize_t take_rows(
    dict streams, MessageBatch batch, Py_ssize_t row, Py_ssize_t end, long long order
) except -1
