# C types for logs.py.

import cython

from raft_dissect.cluster.replication.recent cimport RecentTerms


cdef class ServerLog:
    cdef public object last
    cdef public object highest


cdef class Logs:
    cdef RecentTerms _terms
    cdef dict _logs

    cpdef ServerLog of(self, server)

    @cython.locals(known=RecentTerms)
    cpdef extend(self, ServerLog log, index, term, words)

    cpdef acknowledge(self, ServerLog log, index)
