# The types of what exchanges.py defines, for its compiled form.

import cython

from raft_dissect.values.clients cimport ClientMessage
from raft_dissect.streams.speakers cimport Speaker


cdef class ClientConnection:
    cdef list _events
    cdef public Speaker client
    cdef int _speaking
    cdef object _gaps

    @cython.locals(
        client=Speaker, server=Speaker, begun="long long", request=ClientMessage, response=ClientMessage, is_last=bint,
    )
    cpdef pair(self, Speaker speaker)

    @cython.locals(interrupted=bint)
    cdef _pass_over(self, Speaker client, ClientMessage response)

    cdef _tell(self, ClientMessage request, ClientMessage response, bint is_last=*)
