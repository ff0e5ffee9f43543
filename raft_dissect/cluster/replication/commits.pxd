# C types for commits.py. Indexes and terms stay Python objects, because they can overflow a signed 64-bit integer.

import cython

from raft_dissect.cluster.replication.extents cimport Extent
from raft_dissect.util.percentiles cimport Histogram


cdef class Voters:
    cdef list _known
    cdef readonly object last
    cdef readonly object covered

    cpdef entries(self, index, words)
    cpdef at(self, end)


cdef class LeaderLog:
    cdef readonly object leader
    cdef readonly Extent holding
    cdef readonly Voters voters
    cdef readonly object decisions
    cdef readonly list followers
    cdef readonly Histogram at_least
    cdef readonly Histogram at_most
    cdef readonly object term
    cdef readonly object end
    cdef readonly object majority
    cdef readonly object commit_index
    cdef readonly object stalls
    cdef Py_ssize_t _mask
    cdef long long[::1] _times
    cdef long long[::1] _sizes
    cdef long long[::1] _acknowledged
    cdef object _base
    cdef object _own
    cdef long long _count
    cdef long long _done
    cdef long long _sent_ns
    cdef long long _waiting_ns
    cdef long long _sum
    cdef object _ids
    cdef Py_ssize_t _follower_count
    cdef Py_ssize_t _others
    cdef Py_ssize_t _needed
    cdef list _voting

    cpdef begin(self, term)

    @cython.locals(changed=bint)
    cpdef sent(self, index, term, commit, words, long long time_ns, long long frame, long file)

    cdef _wait(self, term, commit, bint is_heartbeat, long long time_ns, long long frame, long file)

    @cython.locals(slot=Py_ssize_t, count="long long")
    cdef _extend(self, words, long long time_ns)

    @cython.locals(
        room=Py_ssize_t, number="long long", times="long long[::1]", sizes="long long[::1]",
        acknowledged="long long[::1]",
    )
    cdef _grow(self, needed)

    cpdef bytes_after(self, index)
    cpdef first_sent_ns(self, index)
    cdef _prepare(self, ids)

    @cython.locals(first="long long", number="long long", seen_ns="long long")
    cpdef acknowledged(self, index, long long time_ns)

    @cython.locals(
        last="long long", acknowledged="long long", mask="long long", number="long long", sent="long long",
        pending="long long",
    )
    cdef _committed(self, index, long long time_ns)
