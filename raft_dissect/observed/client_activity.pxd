# C types for the compiled build of client_activity.py.

import cython

from raft_dissect.observed.activity cimport Activity

cdef Py_ssize_t _QUICK


cdef class ServerActivity:
    cdef Py_ssize_t _limit
    cdef Py_ssize_t _quick_at
    cdef public object errors
    cdef public dict failing
    cdef public dict holders
    cdef public object latencies
    cdef public object locked
    cdef public object member_rows
    cdef public list quick
    cdef public object runs
    cdef public list sessions
    cdef public object stalls
    cdef public object waits
    cdef public long long writes
    cdef public Activity written

    @cython.locals(at=Py_ssize_t)
    cpdef note_quick(self, bytes body)


cdef class Session:
    cdef public long asked_file
    cdef public long long asked_frame
    cdef public long long asked_ns
    cdef public bytes body
    cdef public object database
    cdef public bint has_changes
    cdef public bint in_transaction
    cdef public bint is_waiting
    cdef public object observed
    cdef public dict prepared
    cdef public ServerActivity server
    cdef public object stream
    cdef public int type
