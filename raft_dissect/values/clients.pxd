# C types for the compiled build of clients.py.

from raft_dissect.values.messages cimport Stream


cdef class ClientMessage:
    cdef public Stream stream
    cdef public long long begun
    cdef public long long ended
    cdef public object first
    cdef public object place
    cdef public long long position
    cdef public bint is_request
    cdef public int type
    cdef public int schema
    cdef public bytes body
    cdef public long long missing
    cdef public bytes tail
    cdef public dict _fields
