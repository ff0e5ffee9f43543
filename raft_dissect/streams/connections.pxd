# C types for connections.py.

import cython

from raft_dissect.streams.directions cimport Direction
from raft_dissect.streams.segments cimport Segment

cdef int ACK, SYN, IGNORED, IN_ORDER, NO_DATA, NOTHING, OTHER
cdef long long UNKNOWN


cdef class Connection:
    cdef public Direction there, back, client
    cdef public object first, reset, asked, before, again, ended_as
    cdef public long long attempts, reply_wait
    cdef public bint ignored, closed, answered, awaited, given_up, ending, lingers, is_on_wire, is_traceroute

    cdef note_origin(self, Segment segment)

    @cython.locals(there=Direction, back=Direction, direction=Direction)
    cpdef update_fast_mode(self)


cpdef Direction new_direction(key, stream, options, events, place)
cdef _kind_of_framer(options)
cdef bint _is_identified(Direction direction) except -1
cdef bint _is_steady(Direction direction) except -1
cpdef bint reuses_ports(Direction direction, Segment segment) except -1
cdef bint _is_second_syn_ack(Direction direction, Segment segment) except -1
