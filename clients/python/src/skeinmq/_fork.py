"""Keeps a forked child away from its parent's connections and jobs."""

import os
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NoReturn

_fork_depth = 0


def _count_fork() -> None:
    global _fork_depth
    _fork_depth += 1


if hasattr(os, "register_at_fork"):  # Windows cannot fork
    os.register_at_fork(after_in_child=_count_fork)


def current_process() -> tuple[int, int]:
    """Return a value that differs from that of every ancestor of this process.

    Neither part is enough. A process can get the id of an ancestor that has exited, and a server
    that forks in C may not run Python's hooks.
    """
    return os.getpid(), _fork_depth


class ProcessPools[Pool]:
    """Gives each process a connection pool of its own.

    Processes that shared a socket would read each other's responses. A child does not even close
    an inherited pool: another thread may have held its lock at the fork. For the same reason, this
    class has no lock.
    """

    def __init__(self, create: Callable[[], Pool]) -> None:
        self._create = create
        self._pools = {current_process(): create()}
        self._closed = False

    def get(self) -> Pool:
        """Return the pool of this process."""
        if self._closed:
            raise RuntimeError("the client has been closed")
        process = current_process()
        if process not in self._pools:
            # If threads race, the pools that lose have no connections yet.
            self._pools.setdefault(process, self._create())
        return self._pools[process]

    def release(self) -> Pool | None:
        """Reject further use, and return the pool that this process must close, if any."""
        self._closed = True
        return self._pools.get(current_process())


@contextmanager
def ending_children() -> Iterator[None]:
    """End a process that was forked inside the block when it leaves the block.

    A child that returned from a handler would otherwise settle its parent's job.
    """
    parent = current_process()
    try:
        yield
    except BaseException as error:
        if current_process() != parent:
            _exit(error)
        raise
    if current_process() != parent:
        _exit(SystemExit())


def _exit(error: BaseException) -> NoReturn:
    """Exit with the status that Python would, but without the parent's cleanup."""
    status = 1
    try:
        if isinstance(error, SystemExit) and isinstance(error.code, int | None):
            status = error.code or 0
        else:
            traceback.print_exception(error)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
