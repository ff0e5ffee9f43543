# C types for progress.py. Indexes and terms stay Python objects, because they can overflow a signed 64-bit integer.

import cython

from raft_dissect.cluster.replication.commits cimport LeaderLog
from raft_dissect.cluster.replication.extents cimport Extent
from raft_dissect.cluster.replication.lags cimport Lags
from raft_dissect.cluster.replication.recoveries cimport Recoveries
from raft_dissect.cluster.replication.requests cimport Request, PendingRequests
from raft_dissect.util.percentiles cimport Histogram

cdef long _COMMAND
cdef long long _STALL_NS, _MOMENT_NS, _SLOW_NS


cdef class Progress:
    cdef readonly object leader
    cdef readonly object follower
    cdef readonly LeaderLog log
    cdef readonly Extent holding
    cdef readonly list pending
    cdef readonly object term
    cdef readonly object match
    cdef readonly object resent_since
    cdef object _resent_index
    cdef readonly long long requests
    cdef readonly long long heartbeats
    cdef readonly long long answered
    cdef readonly long long entries
    cdef readonly long long bytes
    cdef readonly long long again
    cdef readonly long long commands
    cdef readonly dict other_types
    cdef readonly Histogram sizes
    cdef readonly Histogram intervals
    cdef readonly Histogram times
    cdef readonly Histogram stores
    cdef readonly object slow
    cdef readonly Lags lags
    cdef readonly Recoveries recoveries
    cdef readonly list catch_ups
    cdef readonly list replaced
    cdef readonly PendingRequests waiting
    cdef readonly long long unread, cut_ns
    cdef readonly dict unrequested
    cdef public bint sees_responses
    cdef readonly long long first_ns
    cdef readonly long long first_frame
    cdef readonly long first_file
    cdef readonly long long last_ns
    cdef readonly long long last_frame
    cdef readonly long last_file
    cdef Extent _sent
    cdef readonly long long sent_ns
    cdef long long _responded_ns
    cdef long long _requested_ns
    cdef long long _request_number
    cdef long long _stalled_ns
    cdef long long _stored_ns
    cdef object _silences
    cdef public bint is_silent
    cdef bint _is_slow
    cdef bint _is_synced
    cdef list _early

    @cython.locals(log=LeaderLog, waiting=PendingRequests, again="long long", due=bint, writes=bint)
    cpdef append(
        self, term, index, index_term, commit, words, long long time_ns, long long frame, long file
    )

    @cython.locals(size="long long", kind=long)
    cpdef count(self, words, long long time_ns, long long frame, long file)

    cdef _begin(self, term)

    @cython.locals(request=Request, elapsed="long long")
    cpdef success(self, term, index, long long first_ns, long long time_ns, long long frame, long file)

    @cython.locals(holding=Extent)
    cdef _has(self, Request request)

    @cython.locals(log=LeaderLog)
    cdef _reached(self, Request request, index, long long time_ns, long long frame, long file)

    cdef _unmatched(self, term, index, long long first_ns, place)
    @cython.locals(request=Request)
    cdef _answered_early(self, long long time_ns)
    cdef _check_silence(self, place)
    cpdef forget(self)
    cpdef waive_responses(self)
    cpdef lost(self)
