# C types for tls_records.py.

import cython

from raft_dissect.observed.activity cimport Activity
from raft_dissect.util cimport octets

cdef int _APPLICATION_DATA, _NO_RECORD
cdef Py_ssize_t _ENCRYPTED_ALERT, _HEARTBEAT_RECORD, _HEADER, _MAX_LENGTH, _LARGE, _MIN_UNFRAMED
cdef long long _UNKNOWN, _TURN_NS
cdef object _new_tuple


cpdef bint starts_record(bytes data) except -1


cdef class RecordFollower:
    cdef Activity _activity
    cdef Activity _answered
    cdef bytes _body
    cdef bint _by_client
    cdef object _connection
    cdef bytes _header
    cdef long long _hidden
    cdef long long _hole_end
    cdef bint _is_turn
    cdef bint _is_unframed
    cdef int _kind
    cdef long long _last_ns
    cdef long long _next
    cdef list _records
    cdef Py_ssize_t _remaining
    cdef Py_ssize_t _size
    cdef list _senders
    cdef readonly long long chained

    @cython.locals(
        at=Py_ssize_t, end=Py_ssize_t, is_turn=bint, completed=Py_ssize_t, taken=Py_ssize_t, ends_record=bint,
        is_heartbeat=bint, is_expected=bint, was_unframed=bint, has_header=bint, was_lost=bint, is_unsure=bint,
    )
    cpdef bint segment(
        self, long long position, Py_ssize_t length, bytes data, Py_ssize_t start, Py_ssize_t stop,
        long long time_ns, long long frame, long file,
    ) except -1

    cdef _note_usage(self, Py_ssize_t length, object place, bint ends_record, object begins_record)

    @cython.locals(kind=int)
    cdef _complete(self, object place)

    cdef _add(self, Py_ssize_t size, object place, bint is_turn, bint is_of_handshake)

    cdef _skip(self, long long missing, bint is_turn, object place)

    @cython.locals(header=bytes, size=Py_ssize_t)
    cdef _take_late(
        self, long long position, Py_ssize_t length, bytes data, Py_ssize_t start, Py_ssize_t stop, object place,
    )

    cdef Py_ssize_t _unframed(self, Py_ssize_t at, Py_ssize_t stop, Py_ssize_t end) except -1

    @cython.locals(needed=Py_ssize_t, is_whole=bint, header=bytes)
    cdef Py_ssize_t _begin(self, bytes data, Py_ssize_t at, Py_ssize_t stop, Py_ssize_t end, bint is_turn) except -1
