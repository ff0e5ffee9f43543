# C types for reassembly.py.

import cython

from raft_dissect.streams.directions cimport FramerState, ReassemblyState

cdef long long _SEQUENCES, _HALF, _CHUNK_COST, _UNKNOWN
cdef list _NO_CHUNKS


cdef class Chunk:
    cdef readonly long long position
    cdef readonly object data
    cdef readonly long long end
    cdef readonly long long order
    cdef readonly object place
    cdef public object header


cdef class Reassembly(ReassemblyState):
    cdef object _before
    cdef bint _has_delivered
    cdef Chunk _damaged
    cdef bint _has_reliable_checksums
    cdef long long _longest
    cdef list _pending
    cdef long long _reference
    cdef object _sink
    cdef public FramerState framer
    cdef public bint limit_reached
    cdef public long long origin

    @cython.locals(reference="long long")
    cpdef long long position(self, long long sequence) except? -1

    @cython.locals(number=Py_ssize_t, chunk=Chunk)
    cpdef bint has(self, long long position, long long end) except -1

    @cython.locals(low=Py_ssize_t, high=Py_ssize_t, middle=Py_ssize_t, chunk=Chunk)
    cdef Py_ssize_t _first_from(self, long long position) except -1

    @cython.locals(chunk=Chunk)
    cpdef bint take(self, Chunk received, object before) except -1

    @cython.locals(number=Py_ssize_t, other=Chunk)
    cdef _queue(self, Chunk chunk)

    @cython.locals(number=Py_ssize_t, other=Chunk, others=list)
    cdef Chunk _agreed(self, Chunk received)

    @cython.locals(pending=list, count=Py_ssize_t, chunk=Chunk)
    cdef _drain(self)

    @cython.locals(known="long long", hole="long long", skipped="long long", part=Chunk)
    cdef _deliver(self, Chunk chunk, object header)
