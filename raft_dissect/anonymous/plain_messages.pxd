# C types for plain_messages.py.

import cython

from raft_dissect.anonymous.overlay cimport Overlay
from raft_dissect.util cimport octets
from raft_dissect.values.batches cimport MessageBatch
from raft_dissect.values.messages cimport Stream

cdef Py_ssize_t _PREAMBLE, _ENTRY, _ENTRIES_AT, _ENTRY_SIZE_AT


cdef class PlainMessages:
    cdef object _overlays, _payloads, _handshakes, _broken_handshakes
    cdef dict _plans

    @cython.locals(stream=Stream, overlay=Overlay)
    cpdef Py_ssize_t take(self, MessageBatch batch, Py_ssize_t row, Py_ssize_t end) except -1

    @cython.locals(data=bytes, header=Py_ssize_t, steps=list, out=bytearray, at=Py_ssize_t, size=Py_ssize_t)
    cdef bytes _header(self, MessageBatch batch, Py_ssize_t row)

    @cython.locals(
        data=bytes, header=Py_ssize_t, start=Py_ssize_t, entry=Py_ssize_t, index=cython.py_int, count=Py_ssize_t,
        _=Py_ssize_t, size=Py_ssize_t, position="long long",
    )
    cdef _note_entries(self, MessageBatch batch, Py_ssize_t row, object stream)


@cython.locals(cache=dict)
cdef bytes _rebuilt(object step, bytes original)
