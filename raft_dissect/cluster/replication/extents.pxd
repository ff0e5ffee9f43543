# C types for extents.py. Indexes and terms stay Python objects, because they can overflow a signed 64-bit integer.


cdef class Extent:
    cdef object _first
    cdef list _starts
    cdef list _terms
    cdef readonly object end
    cdef readonly object term
    cdef public object replaced

    cpdef put(self, index, words)
    cpdef holds(self, index, term)
    cdef _put(self, index, words)
    cpdef term_at(self, index)
    cdef _begin(self, first, words)
    cdef _prepend(self, first, words)
    cdef _cut(self, first)
    cdef _run(self, index, term)
