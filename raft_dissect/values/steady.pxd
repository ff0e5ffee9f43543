# C types for the compiled build of steady.py.

import cython

from raft_dissect.values.batches cimport MessageBatch

cdef long long _KIND, _ENTRY, _MAX_ENTRIES, _APPEND_ENTRIES, _APPEND_ENTRIES_RESULT, _LASTING


cdef class Template:
    cdef readonly long long kind
    cdef readonly long long length
    cdef readonly bint has_entries
    cdef readonly unsigned long long same0, same1, same2, same3, same4
    cdef readonly unsigned long long word0, word1, word2, word3, word4

    @cython.locals(entries="unsigned long long")
    cpdef bint fits(self, MessageBatch batch, Py_ssize_t row) except -1

    cpdef bint equals(self, Template other) except -1


@cython.locals(first=Py_ssize_t, type_="long long")
cpdef Py_ssize_t lasting(MessageBatch batch, Py_ssize_t row, Py_ssize_t end) except -1


@cython.locals(sender=Py_ssize_t, time_ns="long long", last_ns="long long[::1]")
cpdef first_pause(MessageBatch batch, Py_ssize_t row, Py_ssize_t end, sender_of, list latest_ns, long long pause_ns)
