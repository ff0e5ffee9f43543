# C types for the compiled build of client_sides.py.

import cython

from raft_dissect.values.clients cimport ClientMessage

cdef Py_ssize_t _HEAD, _WORD
cdef long long _COST


cdef class ClientSide:
    cdef public object stream
    cdef public object connection
    cdef public ClientSide peer
    cdef public object unpaired
    cdef public long long unpaired_bytes
    cdef public ClientMessage oversized
    cdef bint _in_step
    cdef bytes _head
    cdef long long _begun
    cdef object _first
    cdef long long _position
    cdef ClientMessage _message
    cdef list _parts
    cdef long long _size
    cdef long long _remaining

    @cython.locals(size=Py_ssize_t, message=ClientMessage, words="long long")
    cpdef bint take(self, long long position, bytes content, long long order, place) except -1

    cpdef ClientMessage take_unpaired(self)

    cdef _whole(self, ClientMessage message)


cdef bint _can_begin(long long words, type_, schema, extra) except -1
