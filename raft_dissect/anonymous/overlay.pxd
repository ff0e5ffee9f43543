# C types for overlay.py.

import cython

from raft_dissect.util cimport octets


cdef class Overlay:
    cdef bytearray _data
    cdef object _starts, _offsets, _sizes, _runs
    cdef long long _end
    cdef Py_ssize_t _next

    @cython.locals(size=Py_ssize_t)
    cpdef put(self, long long position, bytes data)

    @cython.locals(
        piece=Py_ssize_t, count=Py_ssize_t, start="long long", length="long long", offset="long long",
        begin="long long", end="long long",
    )
    cpdef read_into(self, bytearray out, Py_ssize_t to, long long position, Py_ssize_t size)

    @cython.locals(piece=Py_ssize_t, count=Py_ssize_t, start="long long", following="long long")
    cdef Py_ssize_t _piece_at(self, long long position) except -1

    @cython.locals(start="long long", size="long long", end="long long")
    cdef _sort(self)
