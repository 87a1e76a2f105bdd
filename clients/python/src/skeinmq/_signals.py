"""Stops workers at SIGINT and SIGTERM, without taking the signals from the host program.

The host's own handler is called once the workers have stopped. Any earlier, it could end the
process, or close what the running jobs need.
"""

import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from types import FrameType
from typing import Any, Protocol

from ._cluster import log

_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_ECHO_SECONDS = 0.5
"""A launcher may forward a signal that the whole process group got. That is not a second one."""


class Stop(Protocol):
    """An event of threading or asyncio."""

    def is_set(self) -> bool: ...


class Signals:
    """The handler that all workers of the main thread share. It takes no lock."""

    def __init__(self) -> None:
        self.users = 0
        self._deferred: Callable[[], object] | None = None
        self._received_at: float | None = None
        self._previous: dict[int, Any] = {number: signal.getsignal(number) for number in _SIGNALS}
        for number in _SIGNALS:
            signal.signal(number, self)

    def is_set(self) -> bool:
        return self._received_at is not None

    def __call__(self, number: int, frame: FrameType | None) -> None:
        previous = self._previous[number]
        now = time.monotonic()
        if self.users > 0 and self._received_at is None:
            self._received_at = now
            if _belongs_to_host(previous):
                self._deferred = partial(previous, number, frame)
            return
        if self._received_at is not None and now - self._received_at < _ECHO_SECONDS:
            return
        if callable(previous):
            self.call_host()  # it may count the signals, as uvicorn does
            previous(number, frame)
        elif self._handles(number):
            self.restore()
            signal.raise_signal(number)

    def call_host(self) -> None:
        """Pass the first signal to the host's handler, unless that has been done."""
        deferred = self._deferred
        self._deferred = None
        if deferred is not None:
            deferred()

    def _handles(self, number: int) -> bool:
        return signal.getsignal(number) is self

    def restore(self) -> None:
        for number, previous in self._previous.items():
            if self._handles(number):  # otherwise the host has replaced it
                signal.signal(number, signal.SIG_DFL if previous is None else previous)


def _belongs_to_host(handler: object) -> bool:
    """Python and asyncio.run have default handlers for SIGINT, which would abort the jobs."""
    if not callable(handler) or handler is signal.default_int_handler:
        return False
    function = getattr(handler, "func", handler)
    return getattr(function, "__module__", "") != "asyncio.runners"


_installed: Signals | None = None


@contextmanager
def handling_signals(name: str, stop: Stop | None) -> Iterator[Stop | None]:
    """Yield the caller's own stop, or else one that a signal sets."""
    global _installed
    if stop is not None:
        yield stop
        return
    if threading.current_thread() is not threading.main_thread():
        log.warning(
            "%s: cannot handle signals outside the main thread, so SIGTERM would "
            "interrupt the handlers; pass stop=threading.Event(), and set it at shutdown",
            name,
        )
        yield None
        return
    signals = _installed = _installed or Signals()
    signals.users += 1
    try:
        yield signals
    finally:
        signals.users -= 1
        if signals.users == 0:
            _installed = None
            signals.restore()
            signals.call_host()


# A forked child gets the previous handlers back. The signals are blocked until then, because
# Python drops those that a child catches right after the fork, as from Process.terminate().
_forking = threading.local()


def _block() -> None:
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS) if _installed else None


def _unblock() -> None:
    mask = vars(_forking).pop("mask", None)
    if mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _restore_in_child() -> None:
    global _installed
    if _installed is not None:
        _installed.restore()
        _installed = None
    _unblock()


if hasattr(os, "register_at_fork"):  # Windows cannot fork
    os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_restore_in_child)
