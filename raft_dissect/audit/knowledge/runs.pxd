# Cython types for runs.py. Indexes and terms stay Python integers, because they can exceed 63 bits.

import cython

cdef Py_ssize_t _MAX_RUNS


cdef class Runs:
    cdef list _starts, _ends, _terms

    @cython.locals(last=Py_ssize_t)
    cdef Py_ssize_t _at(self, index) except -2

    @cython.locals(at=Py_ssize_t)
    cpdef get(self, index)

    cpdef missing(self, first, last, term)

    @cython.locals(at=Py_ssize_t)
    cpdef put(self, index, term)

    @cython.locals(at=Py_ssize_t)
    cpdef list between(self, first, last)
