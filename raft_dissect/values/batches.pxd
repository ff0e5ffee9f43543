# C types for the compiled build of batches.py. A column is an array of 64-bit integers.

import cython

from raft_dissect.values.messages cimport Message, Stream

cdef bint COMPILED
cdef int _SIZE
cdef dict _PREAMBLES
cdef object _new_tuple


cdef class PacketColumns:
    cdef public Py_ssize_t room
    cdef public long long[::1] starts
    cdef public long long[::1] captured
    cdef public long long[::1] originals
    cdef public long long[::1] times

    @cython.locals(row=Py_ssize_t, longest="long long")
    cpdef long long longest(self, Py_ssize_t begin, Py_ssize_t end) except -1

    @cython.locals(row=Py_ssize_t, size="long long")
    cpdef long long size(self, Py_ssize_t begin, Py_ssize_t end) except -1

    @cython.locals(row=Py_ssize_t, newest="long long")
    cpdef long long newest(self, Py_ssize_t begin, Py_ssize_t end) except? -1

    @cython.locals(row=Py_ssize_t, time="long long")
    cpdef Py_ssize_t set_back(self, Py_ssize_t begin, Py_ssize_t end, long long newest, long long by) except -1

    cpdef grow(self)


cdef class PacketBlock:
    cdef public PacketColumns columns
    cdef public Py_ssize_t begin
    cdef public Py_ssize_t end
    cdef public bytes buffer
    cdef public long link_type
    cdef public long long frame
    cdef public long file
    cdef public bint losing
    cdef public bint is_from_process


cdef class MessageBatch:
    cdef object _layout
    cdef readonly bint digest_entries
    cdef bint _keep_payload
    cdef dict _kept
    cdef dict _shared
    cdef list _others
    cdef public bytes buffer
    cdef public long file
    cdef public Py_ssize_t rows
    cdef public Py_ssize_t partial
    cdef public Py_ssize_t ordinary
    cdef public Py_ssize_t room
    cdef public list streams
    cdef public long long[::1] shapes
    cdef public long long[::1] headers
    cdef public long long[::1] offsets
    cdef public long long[::1] frames
    cdef public long long[::1] times
    cdef public long long[::1] payloads
    cdef public unsigned long long[::1] word0
    cdef public unsigned long long[::1] word1
    cdef public unsigned long long[::1] word2
    cdef public unsigned long long[::1] word3
    cdef public unsigned long long[::1] word4

    cpdef begin(self, bytes buffer, long file)
    cpdef grow(self)
    cpdef add(self, event)
    cpdef long long size(self, Py_ssize_t row) except -1
    cpdef bint is_whole(self, Py_ssize_t row) except -1
    cpdef preamble(self, Py_ssize_t row)
    cpdef place(self, Py_ssize_t row)
    cpdef long long time_ns(self, Py_ssize_t row) except? -1

    @cython.locals(middle=Py_ssize_t)
    cpdef Py_ssize_t first_from(self, time_ns, Py_ssize_t row, Py_ssize_t end) except -1

    @cython.locals(message=Message, at=Py_ssize_t, end=Py_ssize_t)
    cpdef Message message(self, Py_ssize_t row)
