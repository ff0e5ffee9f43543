# C types for the compiled build of client_rows.py.

import cython

from raft_dissect.util cimport octets

cdef bint COMPILED
cdef Py_ssize_t _WORD
cdef int _TEXT, _ISO_8601, _BLOB


@cython.locals(
    rows=Py_ssize_t, n_columns="unsigned long long", at=Py_ssize_t, head=Py_ssize_t, types=tuple, type_=int,
    end=object,
)
cdef tuple _count(bytes body)

cdef unsigned long long _word(bytes body, Py_ssize_t at) except? 0xFFFFFFFFFFFFFFFF

cdef Py_ssize_t _skip_text(bytes body, Py_ssize_t at) except -1

@cython.locals(size="unsigned long long")
cdef Py_ssize_t _skip_blob(bytes body, Py_ssize_t at) except -1
