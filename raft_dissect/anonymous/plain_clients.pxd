# C types for plain_clients.py.

import cython

from raft_dissect.anonymous.overlay cimport Overlay
from raft_dissect.util cimport octets
from raft_dissect.values.clients cimport ClientMessage

cdef Py_ssize_t _WORD, _HEAD, _MAX_BODY, _MAX_CACHED
cdef int _EXEC, _QUERY, _EXEC_SQL, _QUERY_SQL, _RESULT, _ROWS, _TEXT, _ISO_8601, _BLOB
cdef unsigned long long _ROWS_DONE, _ROWS_GO_ON
cdef bytes _NO_ROWS, _IS_TYPE, _FILLER


cdef class PlainClients:
    cdef object _overlays, _identifiers, _other
    cdef dict _starts

    @cython.locals(data=bytes, overlay=Overlay)
    cdef _put(self, ClientMessage message)

    @cython.locals(body=bytes, type_=int)
    cpdef bytes rebuilt(self, ClientMessage message)

    @cython.locals(body=bytes, out=bytearray, types=Py_ssize_t, count="long long", at="long long", number=Py_ssize_t)
    cdef bytes _statement(self, ClientMessage message, Py_ssize_t start)

    @cython.locals(
        body=bytes, out=bytearray, n_columns=Py_ssize_t, start=Py_ssize_t, _=Py_ssize_t, at=Py_ssize_t,
        types=Py_ssize_t, column=Py_ssize_t, shift=int, type_=int,
    )
    cdef bytes _rows(self, ClientMessage message)

    @cython.locals(similar=ClientMessage)
    cdef bytes _whole(self, ClientMessage message, bytes body)


cdef bytes _completed(bytearray out, ClientMessage message, bytes rebuilt, Py_ssize_t start)

cdef Py_ssize_t _after_text(bytes body, Py_ssize_t at) except -1

@cython.locals(end=Py_ssize_t, size=Py_ssize_t)
cdef Py_ssize_t _blank(bytearray out, bytes body, Py_ssize_t at, int type_) except -1

cdef _put_size(bytearray out, Py_ssize_t at, Py_ssize_t size)
