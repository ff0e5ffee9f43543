# C types for observer.py.

import cython

from raft_dissect.observed.observations cimport Connections, ObservedConnection
from raft_dissect.streams.directions cimport Direction
from raft_dissect.streams.segments cimport Segment

cdef int ACK, FIN, RST, SYN


cdef class Observer:
    cdef readonly object observations
    cdef object _listeners, _searched_ns

    @cython.locals(flags=int, observed=ObservedConnection)
    cdef segment(self, Direction direction, Segment segment, place)

    @cython.locals(observed=ObservedConnection)
    cdef payload(self, Direction direction, Segment segment, position, place)

    cdef _note_scope(self, Direction direction, ObservedConnection observed, Segment segment, place)
    cdef _while_idle(self, Direction direction, ObservedConnection observed, Segment segment, place)
    cdef bare_reset(self, Direction direction, place)
    cdef over(self, Direction direction)
    cdef _first_payload(self, Direction direction, ObservedConnection observed, data, place)
    cdef _first_request(self, ObservedConnection observed, data, place)

    @cython.locals(client=Direction, either=Direction, flags=int)
    cdef _open(self, Direction direction, Segment segment, place)

    cdef _ends(self, Direction direction, ObservedConnection observed, Segment segment, end)
    cdef Connections _route(self, ObservedConnection observed)
