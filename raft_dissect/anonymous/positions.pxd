# C types for positions.py.

import cython

from raft_dissect.anonymous.plain_packets cimport PlainPackets
from raft_dissect.streams.directions cimport Direction
from raft_dissect.streams.reassembly cimport Chunk, Reassembly
from raft_dissect.util cimport octets
from raft_dissect.values.batches cimport PacketBlock
from raft_dissect.values.messages cimport Stream

cdef int _SYN, _SERVERS
cdef Py_ssize_t _TYPE_AT
cdef object _NOWHERE


cdef class Positions:
    cdef dict _directions, _partial, _strays
    cdef object _engine, _on_members
    cdef long long _pending
    cdef readonly dict openings
    cdef readonly object streams, starts, ends

    @cython.locals(
        data=bytes, key=bytes, tcp=Py_ssize_t, size=Py_ssize_t, direction=Direction, sequence="long long",
        reassembly=Reassembly, start="long long", frame="long long", chunk=Chunk,
    )
    cpdef Py_ssize_t add_plain(self, PlainPackets plain, PacketBlock block, Py_ssize_t index, Py_ssize_t end) except -1

    cdef _append(self, object stream, long long start, long long end)

    @cython.locals(reassembly=Reassembly, data=bytes)
    cdef _take(self, Stream stream, Chunk chunk, long long sequence, bint is_syn)
