# C types for links.py.

import cython

from raft_dissect.observed.activity cimport Activity

cdef long long _MIN_INTERVAL_NS, _MIN_REQUESTS, _MIN_RUN_NS, _MAX_MEAN_NS, _BURST_PAUSE_NS, _MIN_BURST, _MIN_CUT
cdef long long _IN_USE, _MIN_MESSAGE, _PAUSE_NS, _MAX_PAUSE_NS, _DEFAULT_PAUSE_NS, _VOTE, _MAX_VOTE, _MAX_HEARTBEAT
cdef long long _SLOW_NS, _MAX_RESPONSE

cdef bint _is_response(long long size, object previous) except -1


cdef class Run:
    cdef long long _first_ns
    cdef long long _last_ns
    cdef long long _mean_ns
    cdef readonly long long answered
    cdef readonly object first
    cdef readonly object last
    cdef readonly object pause_ns
    cdef readonly long long turns

    @cython.locals(span_ns="long long", requests="long long")
    cpdef bint is_leading(self) except -1


cdef class EncryptedLink:
    cdef public long long _burst_bytes
    cdef public object _burst_first
    cdef public dict _burst_sizes
    cdef public object _bursts
    cdef public bint _has_fast_timer
    cdef public bint _is_slow
    cdef public long long _entries_ns
    cdef public long long _heartbeat_ns
    cdef public long long _opened_ns
    cdef public long long _last_ns
    cdef public dict _leading_ns
    cdef public dict _measured_ns
    cdef public Run _run
    cdef public object _was_response
    cdef public long long bytes
    cdef public object candidates
    cdef public object connections
    cdef public object first
    cdef public object heartbeats
    cdef public object intervals
    cdef public object last
    cdef public long long last_turn_ns
    cdef public object latest
    cdef public object opened
    cdef public long long proven
    cdef public object receiver
    cdef public long long records
    cdef public Activity responses
    cdef public EncryptedLink reverse
    cdef public object runs
    cdef public object sender
    cdef public object slow
    cdef public object source
    cdef public object throughput

    @cython.locals(time_ns="long long", is_tail=bint, run=Run)
    cdef _take(self, long long size, object place, bint is_turn, bint is_first)

    @cython.locals(elapsed_ns="long long")
    cdef _acknowledged(self, long long time_ns)

    @cython.locals(run=Run, interval_ns="long long", pause_ns="long long", is_vote=bint, is_late=bint)
    cdef _request(self, long long size, object place, long long time_ns, bint is_turn)

    @cython.locals(since_ns="long long", may_be_stall=bint)
    cdef _measure(self, long long size, long long time_ns, long long interval_ns)

    cdef _burst(self, long long size, object place, long long time_ns, bint is_turn)
    cdef list _current_burst(self)


@cython.locals(link=EncryptedLink, before="long long", size="long long", known=tuple)
cpdef feed_links(object records, dict links, object unknown)
