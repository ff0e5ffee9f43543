# C types for the compiled build of turns.py.

import cython

from raft_dissect.streams.directions cimport Direction
from raft_dissect.util cimport octets
from raft_dissect.observed.client_activity cimport ServerActivity, Session

cdef bint COMPILED
cdef long long _LONG_WAIT, _SLOW_NS, _LONG_NS, _MEMBERS_POLL_NS
cdef Py_ssize_t _MAX_TEXT, _HEAD, _TYPE_AT, _ROWS_AT, _MAX_PREPARED, _SCHEMA_AT
cdef int _OPEN, _PREPARE, _EXEC, _QUERY, _EXEC_SQL, _FAILURE, _DB, _STMT, _RESULT, _ROWS
cdef int _S, _OTHER, _WRITE, _BEGIN, _BEGIN_LOCKED, _COMMIT, _ROLLBACK
cdef bytes _MEMBER_COLUMNS, _NO_ROWS
cdef frozenset _USUAL_WRITES


cdef int _usual_effect(bytes body) except -1


cdef class ClientTurns:
    cdef long long _long_wait
    cdef long long _members_ns
    cdef public object activity
    cdef public bint has_statements
    cdef public list waits

    @cython.locals(session=Session)
    cpdef bint feed_payload(self, Direction direction, bytes data, Py_ssize_t at, Py_ssize_t stop) except -1

    cdef _recognise(self, Direction direction, bytes data, Py_ssize_t at, Py_ssize_t stop)

    @cython.locals(type_=int, waited_ns="long long", body=bytes, is_notable=bint, schema=Py_ssize_t)
    cdef bint _response(self, Session session, Direction direction, bytes data, Py_ssize_t at, Py_ssize_t stop) except -1

    cdef bint _waited(self, Session session, Direction direction) except -1

    @cython.locals(effect=int, server=ServerActivity, was_holder=bint)
    cdef bint _executed(self, Session session, Direction direction, bytes body, bytes data, Py_ssize_t at) except -1

    @cython.locals(server=ServerActivity, is_notable=bint)
    cdef bint _lock_passed(self, Session session, Direction direction, bint is_committed) except -1
