# C types for rounds.py. A C integer needs a sixth of the memory of a Python one.


cdef class Request:
    cdef readonly object round
    cdef readonly bint is_over
    cdef readonly object place
    cdef readonly object term
    cdef readonly tuple last
    cdef readonly bint disrupts
    cdef public long long closed_connections


cdef class Round:
    cdef public object term
    cdef public object candidate
    cdef public bint pre_vote
    cdef public object cause
    cdef public object leader
    cdef public long long silence_ns
    cdef public object first
    cdef public long long asked_ns
    cdef public object last
    cdef public tuple requests
    cdef public tuple granted
    cdef public tuple refused
    cdef public tuple unread
