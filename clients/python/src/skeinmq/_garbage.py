"""Closes the connections that ended threads have left behind.

A handler may keep a connection for each thread. If that is part of a reference cycle, as Django's
is, it outlives its thread until a full garbage collection. Python schedules those by the number of
objects, so a database runs out of connections long before.

A full collection takes time for each object of the process, and unshares the memory of a forked
one. It is therefore the last of three steps:

1. A thread closes its connections to Django's databases when it ends, unless the program kept them.
2. If the number of open files has grown by an allowance, the young generations are collected.
3. If that frees too few, as after long jobs, all generations are.
"""

import gc
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

_MIN_OLD_ALLOWANCE = 2
"""This many files may survive a young collection without causing a full one. It covers two
lasting connections. With a running job's, they are the three that the README allows a thread."""
_HOLD_FACTOR = 100
"""After a collection, the baseline does not fall for this many times its duration. A number of
files that merely fluctuates therefore costs little."""
_FILES_PER_SKIP = 32
"""Counting takes time for each file, so a process with many of them counts less often."""
_THREADS_PER_SKIP = 4
"""Counting releases the GIL, and other new threads wait meanwhile. A worker with many threads
therefore counts less often too."""
_LOCK_SECONDS = 1
"""Limits the wait for a collection, in which a finalizer may hang."""


class Collector:
    """Bounds the open files that only garbage refers to, at about the allowance."""

    def __init__(self, concurrency: int) -> None:
        self._concurrency = concurrency
        self._lock = threading.Lock()
        self._baseline = _count_open_files()
        self._hold_until = 0.0
        self._skips = 0
        self._has_garbage = False  # until a thread has ended

    @contextmanager
    def around_thread(self) -> Iterator[None]:
        if self._has_garbage:
            self.check()
        yield
        _close_django_connections()
        self._has_garbage = True

    def check(self) -> None:
        """Call this in each new thread, which may replace one that has ended."""
        if not gc.isenabled():  # the program chooses the thread in which finalizers run
            return
        acquired = self._lock.acquire(timeout=_LOCK_SECONDS)
        if not acquired:
            return
        try:
            self._collect_if_grown()
        finally:
            self._lock.release()

    def _collect_if_grown(self) -> None:
        if self._skips > 0:
            self._skips -= 1
            return
        count = _count_open_files()
        if count is None:
            return
        self._skips = max(count // _FILES_PER_SKIP, self._concurrency // _THREADS_PER_SKIP)
        now = time.monotonic()
        if self._baseline is None:
            self._baseline = count
        elif now >= self._hold_until:
            self._baseline = min(self._baseline, count)

        allowance = max(self._concurrency // 2, self._baseline // 8)
        if count <= self._baseline + allowance:
            return
        gc.collect(1)
        count = _count_open_files()
        if count is None or count <= self._baseline + max(allowance, _MIN_OLD_ALLOWANCE):
            return
        began = time.thread_time()  # unlike the clock, it excludes the wait for other threads
        gc.collect()
        self._hold_until = time.monotonic() + _HOLD_FACTOR * (time.thread_time() - began)
        self._baseline = _count_open_files()


def _close_django_connections() -> None:
    with suppress(Exception):  # the program may not use Django, or have no settings for it
        for connection in sys.modules["django.db"].connections.all(initialized_only=True):
            if not connection.allow_thread_sharing and not _is_kept(connection):
                connection.close()


def _is_kept(connection: Any) -> bool:  # noqa: ANN401
    """Report whether the program still has the driver's connection, or a cursor of it."""
    known_references = 2  # Django's, and the argument of getrefcount
    if connection.vendor == "sqlite":
        known_references += 2  # from its own cache of statements
    return sys.getrefcount(connection.connection) > known_references


def _count_open_files() -> int | None:
    """Return None if the system does not list them, as on Windows."""
    try:
        if sys.platform == "linux":
            # Since Linux 6.2 the size is the count, which is much faster than a listing.
            return os.stat("/proc/self/fd").st_size or len(os.listdir("/proc/self/fd"))
        return len(os.listdir("/dev/fd"))
    except OSError:
        return None
