# C types for the compiled build of activity.py.

cdef long long _PAUSE_NS


cdef class Activity:
    cdef object _timeline
    cdef object _first
    cdef public long long last_ns
    cdef long long _last_frame
    cdef long _last_file

    cpdef note(self, long long time_ns, long long frame, long file)
    cpdef object timeline(self)
