# C types for recent.py. Indexes and terms stay Python objects, because they can overflow a signed 64-bit integer.


cdef class RecentTerms:
    cdef Py_ssize_t _size
    cdef dict _new
    cdef dict _old
    cdef object _first
    cdef object _last
    cdef object _run

    cpdef remember(self, index, term)
    cdef _end_run(self)
    cpdef term(self, index)
