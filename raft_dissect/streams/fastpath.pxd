# C types for fastpath.py.

import cython

from raft_dissect.observed.activity cimport ExpectedHeartbeats
from raft_dissect.util cimport octets
from raft_dissect.values.batches cimport MessageBatch, PacketBlock, PacketColumns
from raft_dissect.streams.directions cimport Direction, FramerState, Host
from raft_dissect.streams.reassembly cimport Chunk, Reassembly
from raft_dissect.streams.tls_records cimport RecordFollower
from raft_dissect.streams.turns cimport ClientTurns
from raft_dissect.values.messages cimport Message

cdef bint COMPILED
cdef int _NOTHING, _NO_DATA, _IN_ORDER, _IGNORED, _MESSAGES, _PAYLOAD, _OTHER, _CLIENT, _PLAIN_IPV4, _TCP, _CONTROL, _SYN, _ACK
cdef int _STAMPED_WORDS, _WORDS_WITH_SACK, _SACK, _THIRD_OPTION, _SERVERS
cdef Py_ssize_t _TYPE_AT
cdef long long _STAMP_OPTION, _NO_STAMP
cdef long long _UNKNOWN, _MASK, _HALF, _ALWAYS_ZERO, _FAR, _MIN_IDLE_NS, _MAX_IDLE_NS
cdef int _IPV4, _IPV6, _VLAN, _UDP, _VXLAN_PORT, _LINUX_VXLAN_PORT, _MAX_WRAPPERS
cdef Py_ssize_t _VXLAN_HEADERS
cdef object _new_tuple
cdef Py_ssize_t _BY_VERSION, _IPV4_HEADER, _IPV6_HEADER, _TCP_HEADER, _PREAMBLE, _PREAMBLE_AND_WORDS, _LAST_SLOT, _ENTRY
cdef unsigned long long _FIXED_WORDS, _MAX_ENTRIES, _WORD, _LARGE_PAYLOAD
cdef int _APPEND_ENTRIES, _CHANGE
cdef const unsigned char[::1] _ORDINARY


cdef class FastPath:
    cdef object _layout
    cdef bint _digest_entries
    cdef bint _keep_payload
    cdef object _slow
    cdef object _reordered
    cdef ExpectedHeartbeats _heartbeats
    cdef public bint sees_acknowledgements
    cdef long long _limit
    cdef long long _until
    cdef object _framed
    cdef MessageBatch _batch
    cdef bytes _data
    cdef list _slots
    cdef public dict directions
    cdef public long long due
    cdef public long long every
    cdef public object member_lists
    cdef public long long now
    cdef public long long order
    cdef public object samples
    cdef public long long held
    cdef public long long max_held
    cdef public ClientTurns turns

    @cython.locals(
        index=Py_ssize_t, begin=Py_ssize_t, end=Py_ssize_t, network=Py_ssize_t, type_at=Py_ssize_t, least="long long",
        data=bytes, frame="long long", columns=PacketColumns, file=long,
        starts="long long[::1]", lengths="long long[::1]", originals="long long[::1]", times="long long[::1]",
        now="long long", time_ns="long long", length="long long", start=Py_ssize_t, at=Py_ssize_t, stop=Py_ssize_t,
        ethertype=int, plain=bint, transport=Py_ssize_t, version=int, total=int, fragment=int, protocol=int, key=bytes,
        sequence="long long", acknowledgement="long long",
        words=int, flags=int, direction=Direction, fields="unsigned long long", fast_mode=int, payload=Py_ssize_t, expected="long long",
        known="long long", peer=Direction, host=Host, window=int, identification=int,
        is_next=bint, is_reordered=bint, acknowledged="long long",
    )
    cpdef Py_ssize_t run(self, PacketBlock block, MessageBatch batch) except -1

    cpdef end_at_tick(self)
    cdef bint _extend(self, long long time_ns) except -1

    @cython.locals(data=bytes, _=int, protocol=int, inner=Py_ssize_t)
    cdef Py_ssize_t _unwrap(self, Py_ssize_t at, Py_ssize_t stop, int ethertype) except -2

    @cython.locals(known="long long")
    cdef bint _early_ack(self, Direction sender, long long acknowledged) except -1

    @cython.locals(
        queue=Reassembly, time_ns="long long", frame="long long", file=long, position="long long", end="long long",
        stamp="long long", is_new=bint, pending="long long", chunk=Chunk, has_framed=bint, is_overdue=bint,
    )
    cdef bint _reorder(
        self, Direction direction, long long sequence, int identification, Py_ssize_t transport, Py_ssize_t at,
        Py_ssize_t stop, object place,
    ) except -1

    @cython.locals(slot=Py_ssize_t, direction=Direction)
    cdef Direction _find(self, unsigned long long hosts, unsigned long long ports, Py_ssize_t at)

    @cython.locals(option="long long", stamp="long long")
    cdef long long _stamp(self, Py_ssize_t transport, int words) except -2

    @cython.locals(framer=FramerState, remaining="unsigned long long")
    cdef _payload(self, Direction direction, Py_ssize_t at, Py_ssize_t stop)

    @cython.locals(framer=FramerState)
    cdef _complete(self, Direction direction)

    @cython.locals(
        data=bytes, batch=MessageBatch, before="long long", largest=Py_ssize_t,
        head="long long", reserved="long long", size="unsigned long long", header=Py_ssize_t,
        term="unsigned long long", first="unsigned long long", second="unsigned long long",
        third="unsigned long long", fourth="unsigned long long", payload="long long", end="long long", row=Py_ssize_t,
    )
    cdef Py_ssize_t _messages(self, Direction direction, Py_ssize_t at, Py_ssize_t stop) except -1

    @cython.locals(total="long long", entry=Py_ssize_t)
    cdef long long _sizes(self, Py_ssize_t at, Py_ssize_t entries) except -2

    cdef _begin(
        self, Direction direction, long long head, Py_ssize_t header, Py_ssize_t size, long long payload,
        long long remaining, long long offset,
    )

    @cython.locals(records=RecordFollower, time_ns="long long", frame="long long", file=long)
    cdef _records(self, Direction direction, long long position, Py_ssize_t at, Py_ssize_t stop)
    cdef _member_list(self, Direction direction, Py_ssize_t at, Py_ssize_t stop)
    cdef _rest(self, Direction direction, Py_ssize_t at, Py_ssize_t stop)
    cdef _client_bytes(self, Direction direction, Py_ssize_t at, Py_ssize_t stop)
    cdef bint _frame(self, Direction direction, Py_ssize_t at, Py_ssize_t stop) except -1
