# C types for the compiled build of life_signs.py. Times stay Python integers, because a query may exceed 64 bits.

import cython

from raft_dissect.observed.activity cimport Timeline

cdef object _new_tuple


cdef class LifeSigns:
    cdef readonly list _timelines
    cdef object _end_ns

    @cython.locals(timeline=Timeline)
    cpdef last_until(self, time_ns)

    @cython.locals(timeline=Timeline)
    cpdef first_from(self, time_ns)

    cpdef gap_at(self, time_ns)
    cpdef first_gap(self, first_ns, last_ns)

    @cython.locals(timeline=Timeline)
    cpdef unbroken_until(self, time_ns)
