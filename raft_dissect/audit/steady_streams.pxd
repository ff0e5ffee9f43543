# Cython types for steady_streams.py. Indexes and terms on the fast path are below 2**62.

import cython

from raft_dissect.util cimport octets
from raft_dissect.audit.knowledge.log cimport ClusterLog
from raft_dissect.values.batches cimport MessageBatch
from raft_dissect.values.steady cimport Template
from raft_dissect.util.percentiles cimport Histogram

cdef bint COMPILED
cdef long long _LONGEST_NS, _CHECK_NS, _SHORTEST_NS, _FIRST_ENTRY, _WORD, _PREAMBLE
cdef long _COMMAND, _NONE, _STALE, _KINDS
cdef object _unpack_entry, _unpack_word


cdef class Follower:
    cdef long long sent
    cdef long long acknowledged
    cdef public long long response_ns
    cdef long long request_ns
    cdef long long owed

    cdef responded(self, long long time_ns)


cdef class SteadyLeader:
    cdef public object leadership
    cdef public object configurations
    cdef public object electorate
    cdef public ClusterLog log
    cdef public unsigned long long leader
    cdef public long long term
    cdef public long long end
    cdef public long long commit
    cdef long long committed
    cdef long long own
    cdef Py_ssize_t raised_row
    cdef public object durable
    cdef object _timers
    cdef long long _quorum_until_ns
    cdef dict _followers
    cdef list _voters
    cdef public long needed
    cdef public bint known

    cpdef Follower follower(self, id_)

    @cython.locals(follower=Follower, count=long)
    cpdef bint may_commit(self, long long index) except -1

    @cython.locals(before=Py_ssize_t, leader="unsigned long long", term="long long", first="long long")
    cdef commits(self, MessageBatch batch, Py_ssize_t row, long long index)

    cdef bint has_active_quorum(self, long long time_ns) except -1


cdef class SteadyStream:
    cdef public object step
    cdef object coverage
    cdef public SteadyLeader steady_leader
    cdef readonly Template template
    cdef long long term
    cdef long long evaluated_ns
    cdef long long max_bypass_ns
    cdef long long last_ns
    cdef public dict samples
    cdef public long kinds
    cdef public long long[::1] counts
    cdef public long kind
    cdef public Py_ssize_t row
    cdef Py_ssize_t before
    cdef public long long bypassed
    cdef public dict leaked
    cdef public dict padded
    cdef public Py_ssize_t leaked_row

    cpdef bint consume(self, MessageBatch batch, Py_ssize_t row) except -1

    cpdef next(self, Py_ssize_t row, long kind, long long time_ns)
    cpdef learn(self, MessageBatch batch)
    cpdef record_effects(self, MessageBatch batch, Py_ssize_t row, place)


cdef class SteadyAppends(SteadyStream):
    cdef object sent
    cdef object pair
    cdef Follower follower
    cdef long long ends
    cdef long long begun
    cdef long long last_term
    cdef long long commit
    cdef unsigned long long trailer
    cdef unsigned long long padding
    cdef Histogram idle
    cdef Histogram busy
    cdef long long elapsed_ns
    cdef bint is_idle
    cdef bint raises
    cdef Py_ssize_t ended_row
    cdef Py_ssize_t raised_row

    @cython.locals(time_ns="long long", steady_leader=SteadyLeader, entries="unsigned long long", index="long long", kind=long,
                   raises=bint)
    cpdef bint consume(self, MessageBatch batch, Py_ssize_t row) except -1

    @cython.locals(request_ns="long long")
    cdef bint _is_soon(self, long long time_ns) except -1

    cdef _pass(self)

    @cython.locals(
        steady_leader=SteadyLeader, commit="unsigned long long", entries="unsigned long long",
        index="long long", rises=bint, stale=long,
    )
    cdef long _kind(self, MessageBatch batch, Py_ssize_t row) except -2

    @cython.locals(at=Py_ssize_t, end=Py_ssize_t, term="unsigned long long", type_="unsigned long", size="unsigned long",
                   kind="long long", digest="long long", steady_leader=SteadyLeader)
    cdef bint _has(self, MessageBatch batch, Py_ssize_t row, long long index) except -1


cdef class SteadyResults(SteadyStream):
    cdef object sent
    cdef object pair
    cdef Follower follower
    cdef long long last
    cdef bint rises
    cdef Py_ssize_t risen_row

    @cython.locals(time_ns="long long", last="unsigned long long", most="long long", kind=long)
    cpdef bint consume(self, MessageBatch batch, Py_ssize_t row) except -1


@cython.locals(steady=SteadyStream)
cpdef Py_ssize_t take_rows(dict streams, long long due_ns, MessageBatch batch, Py_ssize_t row, Py_ssize_t end) except -1

@cython.locals(at=Py_ssize_t, word="unsigned long long")
cdef unsigned long long _word(MessageBatch batch, Py_ssize_t row, long long offset) except? 0xFFFFFFFFFFFFFFFF

cdef unsigned long long _trailer(MessageBatch batch, Py_ssize_t row) except? 0xFFFFFFFFFFFFFFFF

cdef unsigned long long _padding(MessageBatch batch, Py_ssize_t row) except? 0xFFFFFFFFFFFFFFFF
