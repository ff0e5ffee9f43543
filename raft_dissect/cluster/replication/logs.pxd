# The types of what logs.py defines, for its compiled form.

import cython

from raft_dissect.cluster.replication.recent cimport Recent


cdef class ServerLog:
    cdef public object last
    cdef public object highest


cdef class Logs:
    cdef Recent _terms
    cdef dict _logs

    cpdef ServerLog of(self, server)

    @cython.locals(known=Recent)
    cpdef extend(self, ServerLog log, index, term, words)

    cpdef acknowledge(self, ServerLog log, index)
