# C types for framing.py.

from raft_dissect.streams.buffer cimport Buffer
from raft_dissect.streams.directions cimport FramerState

cdef int LOST, MESSAGES, MIDWAY, OPENING, OTHER, PAYLOAD, UNCONFIRMED


cdef class Framer(FramerState):
    cdef readonly object stream
    cdef public object kind
    cdef readonly Buffer _buffer
    cdef readonly object _events
    cdef object _accepted_until, _gaps, _judged, _options, _sought
    cdef bint _held, _must_verify, _quiet

    cdef _report_remains(self, place, reason)
    cdef _step(self)
    cdef _decide(self, missing)
    cdef _open(self, missing, final=*)
    cdef _open_broken(self, final)
    cdef _open_midway(self, final)
    cdef _introduce(self, handshake)
    cdef _skip_opening(self, length)
    cdef _recognised(self)
    cpdef _ignore(self)
    cdef _next_message(self)
    cdef _rejects(self, preamble)
    cdef _is_suspicious(self, preamble)
    cdef _take(self, preamble, held)
    cdef _cut_message(self)
    cdef _begin_cut_message(self, hole)
    cdef _new_message(self, preamble)
    cdef _begin(self, message, size, remaining, held)
    cdef _payload_from_buffer(self)
    cdef _pass_payload(self, content, order, place)
    cdef _needs(self, order, place)
    cdef _hole_in_payload(self, size, cut, hole)
    cdef _report_hole_in_payload(self, hole, whole)
    cdef _complete(self)
    cdef _emit(self, message)
    cdef _lose(self, cut, hole=*)
    cdef _malformed(self, detail, part, preamble)
    cdef _resynchronize(self, final)
    cdef _confirm(self, final)
    cdef _found(self, place, offset, state=*)
    cdef _offset(self, position)
    cdef _report_unfinished(self, place, reason)
    cdef _report_malformed(self, detail, part, preamble)
