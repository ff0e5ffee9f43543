# C types for lags.py.

import cython

from raft_dissect.cluster.replication.commits cimport LeaderLog


cdef class _Peak:
    cdef public cython.py_int entries
    cdef public cython.py_int bytes
    cdef public long long time_ns
    cdef public long long frame
    cdef public long file


cdef class Lags:
    cdef readonly long long _width_ns
    cdef readonly list _found
    cdef long long _from_ns
    cdef long long _until_ns
    cdef _Peak _peak

    @cython.locals(peak=_Peak)
    cpdef note(self, LeaderLog log, match, long long time_ns, long long frame, long file)

    @cython.locals(peak=_Peak)
    cdef _turn(self, long long time_ns)

    @cython.locals(peak=_Peak, place=Py_ssize_t)
    cdef _Peak _first(self, long long time_ns)


@cython.locals(peak=_Peak, known=_Peak)
cdef dict _by_interval(found, long long width)

cdef _lag(_Peak peak)
