# C types for the compiled build of exchanges.py.

import cython

from raft_dissect.values.clients cimport ClientMessage
from raft_dissect.streams.client_sides cimport ClientSide


cdef class ClientConnection:
    cdef list _events
    cdef public ClientSide client
    cdef int _open_directions
    cdef object _gaps

    @cython.locals(
        client=ClientSide, server=ClientSide, begun="long long", request=ClientMessage, response=ClientMessage, is_last=bint,
    )
    cpdef pair(self, ClientSide side)

    @cython.locals(interrupted=bint)
    cdef _skip_unanswered(self, ClientSide client, ClientMessage response)

    cdef _emit(self, ClientMessage request, ClientMessage response, bint is_last=*)
