# C types for the compiled build of activity.py.

import cython

cdef bint COMPILED
cdef long long _PAUSE_NS
cdef Py_ssize_t _NEAR
cdef object _new_tuple


cdef _moment(time_ns)


cdef class Timeline:
    cdef public list edges
    cdef Py_ssize_t _cursor

    @cython.locals(low=Py_ssize_t, high=Py_ssize_t, middle=Py_ssize_t)
    cdef Py_ssize_t _count_before(self, time_ns) except -1

    @cython.locals(low=Py_ssize_t, high=Py_ssize_t)
    cpdef add(self, first, last, join_ns=*)

    @cython.locals(number=Py_ssize_t)
    cpdef last_until(self, time_ns)

    @cython.locals(number=Py_ssize_t)
    cpdef first_from(self, time_ns)

    @cython.locals(number=Py_ssize_t)
    cpdef end_of(self, time_ns)


cdef class _Joined(Timeline):
    cdef object _pause_ns

    @cython.locals(number=Py_ssize_t)
    cdef bint _is_in_pause(self, time_ns) except -1

    cpdef last_until(self, time_ns)
    cpdef first_from(self, time_ns)

    @cython.locals(number=Py_ssize_t)
    cpdef end_of(self, time_ns)


cdef class Activity:
    cdef public bint is_expected
    cdef object _timeline
    cdef object _first
    cdef public long long last_ns
    cdef long long _last_frame
    cdef long _last_file

    cpdef note(self, long long time_ns, long long frame, long file)
    cpdef object timeline(self)


cdef class ExpectedHeartbeats:
    cdef readonly list senders
    cdef public bint only_heartbeats
    cdef readonly object until_ns

    @cython.locals(sender=Activity, last_ns="long long")
    cpdef due_ns(self)
