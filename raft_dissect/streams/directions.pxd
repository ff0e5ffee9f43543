# C types for directions.py.

import cython

from raft_dissect.streams.tls_records cimport RecordFollower
from raft_dissect.observed.activity cimport Activity
from raft_dissect.values.messages cimport Message, Stream


cdef long long _PAUSE_NS, _NEVER, _UNKNOWN, _NO_STAMP, _MIN_RTO_NS
cdef int _PAYLOAD, _OTHER
cdef object _new_tuple


cpdef object is_later(
    long long identification, long long stamp, long long last_identification, long long last_stamp, long long elapsed_ns
)


cdef class ReassemblyState:
    cdef public long long next
    cdef public long long acknowledged
    cdef public long long pending_bytes


cdef class FramerState:
    cdef public long long origin
    cdef public int state
    cdef public Message message
    cdef public unsigned long long remaining
    cdef public object sink
    cdef public object listener
    cdef public long long last_order

    cpdef bint passes(self, object data, long long order, object place) except -1


cdef class Host:
    cdef public Activity activity
    cdef public long long last_seen_ns
    cdef public long long back_ns
    cdef public long long back_frame
    cdef public long back_file


cdef class Direction:
    cdef public Host host
    cdef public Activity activity
    cdef public RecordFollower records
    cdef public long long first_position
    cdef public long long segments_at_loss
    cdef public object last_loss
    cdef public bytes key
    cdef public unsigned long long hosts
    cdef public unsigned long long ports
    cdef public Stream stream
    cdef public FramerState framer
    cdef public ReassemblyState reassembly
    cdef public Direction peer
    cdef public object connection
    cdef public int fast_mode
    cdef public bint may_reorder
    cdef public set files
    cdef public int usual_flags
    cdef public long long fin
    cdef public object fin_place
    cdef public long long last_ns
    cdef public long long last_frame
    cdef public long last_file
    cdef public bint passed
    cdef public bint ended
    cdef public bint limited
    cdef public long long held
    cdef public bint waiting
    cdef public long long acknowledged
    cdef public object stray
    cdef public object stray_place
    cdef public long long former
    cdef public int identification
    cdef public bint sent_last
    cdef public object session
    cdef public bint in_member_list
    cdef public long long stamp
    cdef public long long sent
    cdef public long long sent_end
    cdef public long long recovery_point
    cdef public long long hole
    cdef public bint has_copies
    cdef public object zero_window
    cdef public long long timed
    cdef public long long timed_ns
    cdef public long long timed_frame
    cdef public long timed_file
    cdef public long long timed_from
    cdef public object unacknowledged

    cpdef catch_up(self)
    cpdef remember(self, int identification, long long stamp)

    @cython.locals(end="long long", parts="long long", elapsed_ns="long long")
    cpdef object is_sent_later(
        self, long long position, long long length, int identification, long long stamp, long long time_ns, long file
    )

    cpdef count_out_of_order(
        self, long long position, long long end, int identification, long long stamp, bint is_new, object later
    )
    cpdef begin_timing(self, long long end, long long time_ns)
    cpdef end_timing(self, long long time_ns)
    cpdef give_up_timing(self)


@cython.locals(direction=Direction)
cpdef list within_payloads(dict directions)
