# Cython types for indexes.py.

import cython

from raft_dissect.audit.knowledge.sightings cimport SeenIndex

cdef int _MAX_INDEXES


cdef class Indexes:
    cdef list _named
    cdef unsigned long long _highest
    cdef list _runs
    cdef readonly bint forgets

    @cython.locals(known=SeenIndex)
    cpdef put(self, SeenIndex named)

    @cython.locals(named=list, at=Py_ssize_t, known=SeenIndex)
    cdef SeenIndex _take(self, unsigned long long index)


cdef class Ends:
    cdef list _spans
    cdef bint _forgets
