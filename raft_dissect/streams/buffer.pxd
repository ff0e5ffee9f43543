# C types for buffer.py.

from raft_dissect.streams.reassembly cimport Chunk

cdef bytearray _EMPTY
cdef object _NONE


cdef class Buffer:
    cdef readonly bytearray content
    cdef public object position
    cdef object _segments

    cpdef add(self, Chunk chunk, used)
    cpdef drop(self, size)
    cpdef clear(self)
