# C types for the compiled build of percentiles.py.

import cython

cdef bint COMPILED
cdef int _FINE, _EXACT, _MAX_SPARSE_SAMPLES
cdef long long _MORE


cdef class _Counts:
    cdef long long[::1] _times
    cdef Py_ssize_t _first
    cdef Py_ssize_t _room

    @cython.locals(place=Py_ssize_t)
    cdef int add(self, Py_ssize_t bucket, long long times) except -1

    @cython.locals(
        before="long long[::1]", counts="long long[::1]", first=Py_ssize_t, room=Py_ssize_t, begin=Py_ssize_t,
        end=Py_ssize_t, place=Py_ssize_t,
    )
    cdef int _make_room(self, Py_ssize_t bucket) except -1


cdef class Histogram:
    cdef dict _few
    cdef _Counts _many
    cdef long long _highest
    cdef long long _lowest
    cdef readonly long long samples

    cpdef add(self, long long value, long long times=*)
    cpdef merge(self, Histogram other)

    @cython.locals(only=Py_ssize_t)
    cdef int _count(self, Py_ssize_t bucket, long long times) except -1


cdef object _no_counts(Py_ssize_t room)

@cython.locals(shift=int)
cdef long long _bucket(long long value) except -1

@cython.locals(shift=int)
cdef int _shift(long long value) except -1
