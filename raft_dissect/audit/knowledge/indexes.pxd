# Cython types for indexes.py.

import cython

from raft_dissect.audit.knowledge.named cimport Named

cdef int _MAX_INDEXES


cdef class Indexes:
    cdef list _named
    cdef unsigned long long _highest
    cdef list _runs
    cdef readonly bint forgets

    @cython.locals(known=Named)
    cpdef put(self, Named named)

    @cython.locals(named=list, at=Py_ssize_t, known=Named)
    cdef Named _take(self, unsigned long long index)


cdef class Ends:
    cdef list _spans
    cdef bint _forgets
