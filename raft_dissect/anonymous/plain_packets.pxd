# C types for plain_packets.py.

import cython

from raft_dissect.anonymous.overlay cimport Overlay
from raft_dissect.util cimport octets
from raft_dissect.values.batches cimport PacketBlock, PacketColumns

cdef int _IPV4, _IPV6, _VLAN, _TCP, _UDP, _PLAIN_IPV4, _MAX_TAGS, _VXLAN_PORT, _LINUX_VXLAN_PORT, _VXLAN_VALID
cdef Py_ssize_t _BY_VERSION, _IPV4_HEADER, _IPV6_HEADER, _TCP_HEADER, _UDP_WITHOUT_CHECKSUM, _VXLAN_HEADERS
cdef Py_ssize_t _TCP_CHECKSUM, _STAMP_SIZE
cdef unsigned int _STAMP_OPTION


cdef class PlainPackets:
    cdef object _names
    cdef PacketColumns _columns
    cdef dict _templates
    cdef bytes _template
    cdef long _link_type
    cdef int _protocol
    cdef Py_ssize_t _network_at, _ethertype_at, _start, _outer, _network
    cdef readonly Py_ssize_t tcp, payload, end
    cdef readonly bytes hosts

    @cython.locals(data=bytes, start=Py_ssize_t, length=Py_ssize_t)
    cpdef bint parse(self, PacketBlock block, Py_ssize_t index) except -1

    @cython.locals(at=Py_ssize_t, ethertype=int, _=int)
    cdef bint _parse_link(self, bytes data) except -1

    @cython.locals(size=Py_ssize_t, length=Py_ssize_t, protocol=int, hosts=Py_ssize_t)
    cdef bint _parse_ip(self, bytes data, Py_ssize_t at, int ethertype) except -1

    @cython.locals(udp=Py_ssize_t, inner=Py_ssize_t, port=int)
    cdef bytes _parse_vxlan(self, bytes data)

    @cython.locals(
        old=PacketColumns, new=PacketColumns, out=bytearray, to=Py_ssize_t, index=Py_ssize_t, row=Py_ssize_t,
        length=Py_ssize_t, shift=Py_ssize_t, frame=Py_ssize_t, overlay=Overlay, result=PacketBlock,
    )
    cpdef PacketBlock rewritten(self, PacketBlock block, object overlays, object streams, object positions, object other)

    @cython.locals(udp=Py_ssize_t, options=Py_ssize_t, size=Py_ssize_t, hosts=Py_ssize_t, total="long long")
    cdef _write_headers(self, bytearray out, Py_ssize_t shift, bytes data)

    @cython.locals(checksum="long long", size="long long", hosts="long long")
    cdef bint _is_damaged(self, bytes data) except -1


cdef _write_ip(bytearray out, Py_ssize_t to, bytes data, Py_ssize_t at)
