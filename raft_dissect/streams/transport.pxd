# C types for transport.py.

import cython

from raft_dissect.streams.connections cimport Connection
from raft_dissect.streams.directions cimport Direction
from raft_dissect.streams.segments cimport Segment

cdef int ACK, RST, SYN
cdef long long UNKNOWN


cdef class Transport:
    cdef list _events
    cdef object _observer
    cdef public bint sees_acknowledgements

    @cython.locals(connection=Connection, client=Direction)
    cdef answers(self, Direction direction, Segment segment, place)

    cdef is_syn_after_refusal(self, Direction direction, Segment segment, place)

    @cython.locals(connection=Connection)
    cdef _note_syn(self, Direction direction, Segment segment, place)

    cdef _answered(self, Connection connection, Direction client, place)
    cdef acknowledges(self, Direction direction, Segment segment, place)
    cdef _resets(self, Direction direction, place)
    cdef _report_delivery(self, Direction direction, waits, place)
    cdef unconfirmed(self, Direction direction)
    cdef data(self, Direction direction, Segment segment, position, place)
    cdef _retransmitted(self, Direction direction, Segment segment, position, place)
    cdef _copied(self, Direction direction, Segment segment, place)
    cdef _count(self, Direction direction, waits, size, place)
    cdef _report_lost_ack(self, Direction direction, place)
    cdef _out_of_order(self, Direction direction, Segment segment, position, place)
    cdef zero_window(self, Direction direction, Segment segment, place)

    @cython.locals(connection=Connection)
    cdef ends(self, Direction direction, Segment segment, place)

    @cython.locals(direction=Direction)
    cdef ended(self, Connection connection)

    cdef given_up_ns(self, Connection connection)
    cdef over(self, Connection connection, now)


cdef _was_spurious(waits, acknowledging)
cdef bint _is_syn_overdue(Connection connection) except -1
cdef tuple _last_of(Direction direction)
cdef _is_later(segment, last, last_place, place)
