# C types for the compiled build of exchanges.py.

import cython

from raft_dissect.values.clients cimport ClientMessage
from raft_dissect.streams.speakers cimport Speaker


cdef class ClientConnection:
    cdef list _events
    cdef public Speaker client
    cdef int _open_directions
    cdef object _gaps

    @cython.locals(
        client=Speaker, server=Speaker, begun="long long", request=ClientMessage, response=ClientMessage, is_last=bint,
    )
    cpdef pair(self, Speaker speaker)

    @cython.locals(interrupted=bint)
    cdef _skip_unanswered(self, Speaker client, ClientMessage response)

    cdef _emit(self, ClientMessage request, ClientMessage response, bint is_last=*)
