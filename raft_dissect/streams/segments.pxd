# C types for segments.py.

import cython

cdef int _TCP, _MAX_NESTING
cdef object _unpack_numbers


cdef class Segment:
    cdef readonly bytes key, data, packet
    cdef readonly object sequence, acknowledgement
    cdef readonly long long flags, length, tcp, identification

    @cython.locals(joined=Segment)
    cpdef Segment following(self, Segment previous)

    cdef bytes _option(self, int kind)

    @cython.locals(options=bytes, at=Py_ssize_t, length=Py_ssize_t)
    cdef tuple _find_option(self, int kind)


cpdef bytes reverse_key(bytes key)
cpdef bytes host_of(bytes key)
cpdef tuple ports_of(bytes key)
cpdef tuple endpoints_of(bytes key)

@cython.locals(data=bytes)
cpdef decode_segment(packet)

@cython.locals(header_length="long long", total="long long", end="long long", identification="long long")
cdef _ipv4(bytes data, long long offset, long long original_length)

cdef _ipv4_fragment(data, offset, header_length)
cdef _ipv6(data, offset, original_length)
cdef _ipv6_fragment(data, outer, offset, end)
cdef _tcp(bytes data, long long offset, long long end, hosts, long long identification)
