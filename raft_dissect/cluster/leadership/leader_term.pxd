# C types for leader_term.py.

import cython

cdef long long _LONG_NS, _AT_ONCE_NS

cdef class LeaderTerm:
    cdef public object term
    cdef public object leader
    cdef public object first
    cdef public long long last_ns
    cdef public long long last_frame
    cdef public long last_file
    cdef public long long longest_ns
    cdef public object closed
    cdef public object over
    cdef public bint missed
    cdef public list pauses
    cdef public bint succeeded
    cdef public object before
    cdef public long long back_ns
    cdef object _last

    @cython.locals(silence="long long")
    cpdef record_message(self, long long time_ns, long long frame, long file)
