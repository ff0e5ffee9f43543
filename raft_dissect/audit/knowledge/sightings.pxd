# Cython types for sightings.py. A compiled record needs a third of the memory of a `Place` and its integers.
# A stored 64-bit field fits an unsigned integer. A span's last index can be a sum, which may not.

import cython


cdef class Sighting:
    cdef readonly long long time_ns
    cdef readonly long long frame
    cdef readonly long file


cdef class SeenIndex(Sighting):
    cdef readonly unsigned long long log_index


cdef class TermIndex(SeenIndex):
    cdef readonly unsigned long long term


cdef class AckedIndex(TermIndex):
    cdef readonly long long since_ns


cdef class Span(Sighting):
    cdef readonly cython.py_int first
    cdef readonly cython.py_int last
