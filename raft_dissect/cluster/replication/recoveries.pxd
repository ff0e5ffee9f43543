# C types for recoveries.py. Indexes stay Python objects, because they can overflow a signed 64-bit integer.

import cython

cdef long long _LONG_NS, _STEP_NS


cdef class Recoveries:
    cdef readonly object latest
    cdef public object target
    cdef long long _since_ns
    cdef long long _frame
    cdef long _file
    cdef long long _advanced_ns
    cdef bint _is_continued

    @cython.locals(is_gradual=bint, is_long=bint)
    cpdef acknowledged(self, index, log_end, long long time_ns, long long frame, long file)
