# C types for the compiled build of senders.py.

import cython

from raft_dissect.streams.link cimport macs, network_layer
from raft_dissect.streams.segments cimport Segment, host_of, ports_of

cdef object _new_tuple


cdef class _OuterHeader:
    cdef int ttl
    cdef bytes source, destination, source_mac, destination_mac


cdef class Senders:
    cdef object _observed
    cdef dict _traceroutes, _next_hops
    cdef bint _sees_resolution

    cdef _note_delivery(self, _OuterHeader header, Segment segment)
    cdef _note_macs(self, _OuterHeader header, packet, Segment segment)
    cdef _note_next_hop(self, bytes sender, bytes host, bytes mac, packet)

    @cython.locals(header=_OuterHeader)
    cpdef bint feed(self, packet, Segment segment, bint is_first) except -1

    @cython.locals(header=_OuterHeader)
    cpdef feed_reply(self, packet)


@cython.locals(data=bytes, offset=Py_ssize_t, ttl_at=Py_ssize_t, source_at=Py_ssize_t, size=Py_ssize_t)
cdef _OuterHeader _outer_header(packet)
