# C types for engine.py.

import cython

from raft_dissect.streams.connections cimport Connection
from raft_dissect.streams.directions cimport Direction
from raft_dissect.streams.fastpath cimport FastPath
from raft_dissect.streams.observer cimport Observer
from raft_dissect.streams.segments cimport Segment
from raft_dissect.streams.senders cimport Senders
from raft_dissect.streams.transport cimport Transport
from raft_dissect.values.batches cimport MessageBatch

cdef int ACK, FIN, RST, SYN
cdef long long UNKNOWN


cdef class Engine:
    cdef public object statistics, observations, turns
    cdef FastPath _fast
    cdef MessageBatch _batch
    cdef Observer _observer
    cdef Transport _transport
    cdef object _ports, _options, _fragments, _notices, _block, _before_slow_path
    cdef Senders _senders
    cdef object _opened, _waits, _losing_until, _lingering
    cdef list _events, _clients, _waiting, _within_payloads
    cdef dict _hosts, _directions, _unended
    cdef bint _forgot, _has_process

    cdef _count_packets(self, packets, size, time_ns)
    cdef _verify_chunk(self, Direction direction)
    cdef _fill(self)
    cdef _packet(self, packet)
    cdef _take_events(self)
    cdef _count_diagnostic(self, diagnostic)

    @cython.locals(known=Direction, opened=Direction, connection=Connection)
    cdef _with_headers(self, packet, Segment segment)

    @cython.locals(direction=Direction, connection=Connection, flags=int)
    cdef _segment(self, Segment segment, place)

    @cython.locals(connection=Connection, flags=int)
    cdef _take(self, Direction direction, Segment segment, place)

    cdef _await_answer(self, Connection connection)
    cdef _wait_for(self, connection, direction)
    cdef _set_timer(self, time_ns, connection, direction)
    cdef _linger(self, Connection connection)
    cdef _set_due(self)
    cdef _stray(self, Direction direction, Segment segment, place)
    cdef _payload(self, Direction direction, Segment segment, place)
    cdef _enforce_limits(self, Direction direction, place)
    cdef _member_list(self, direction, chunk)
    cdef _limit(self, Direction direction, detail, size)
    cdef _count_held(self, Direction direction)
    cdef _after(self, Direction direction, place)

    @cython.locals(direction=Direction, connection=Connection)
    cdef _run_timers(self)

    cdef _expire(self, Connection connection)

    @cython.locals(direction=Direction)
    cdef bint _is_tracked(self, key, connection) except -1

    cdef _end_linger(self, Connection connection)
    cdef _drop(self, Connection connection, reason)

    @cython.locals(there=Direction, back=Direction)
    cdef Direction _open(self, key, Direction old, place, number=*)

    cdef _host(self, Direction direction)
    cdef _forget(self, place)

    @cython.locals(direction=Direction)
    cdef _end(self, Connection connection, reason)

    cdef _end_direction(self, Direction direction, place, reason)
    cdef _count_connection(self, Connection connection)


cdef tuple _ending(Direction direction, reason)
