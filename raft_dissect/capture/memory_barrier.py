"""A memory barrier for the rings that are shared with the kernel.

Python uses plain loads and stores, which arm64 may reorder, and has no atomic operations. A spin lock from the C
library provides them: unlocking is a store-release, and locking is a read-modify-write with acquire semantics.

Invariant: every access before `memory_barrier()` is ordered before every access after it. Earlier accesses precede the
release, and later ones follow the acquire. The Armv8 memory model orders a release before a later acquire (`[L]; po;
[A]` in barrier-ordered-before), and on x86-64 the locked instruction is a full barrier by itself.

A mutex would not work, because glibc omits its atomic instructions in a single-threaded process. A system call would
not work either, because it is not a barrier on arm64.
"""

from __future__ import annotations

import ctypes

_libc = ctypes.PyDLL(None)  # keeps the GIL: the lock is never contended, and a thread switch would delay the reader


def memory_barrier() -> None:
    """Order all earlier loads and stores of this thread before all later ones."""
    lock = ctypes.byref(ctypes.c_long())
    _libc.pthread_spin_init(lock, 0)
    _libc.pthread_spin_lock(lock)
    _libc.pthread_spin_unlock(lock)
    _libc.pthread_spin_lock(lock)
