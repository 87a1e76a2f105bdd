"""The life cycle that a queue's worker and a group's consumer share.

Both make their requests in threads, also for AsyncClient, so a blocked event loop loses no lease
or partition. The thread that called run enforces the timeouts. It makes no requests, so an outage
cannot delay it.
"""

import contextvars
import math
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import partial

from ._cluster import log
from ._records import Duration, to_seconds
from ._session import Session
from ._signals import Signals, Stop

TICK = 0.1
"""Seconds between checks of stop, which cannot be waited for, and of the timeouts."""
_MAX_HUNG = 100
"""The number of hung handlers at which a service ends. Each keeps a thread or task, and more."""
_HUNG_SECONDS = 5
"""An abandoned handler is hung after this time. Any number may time out together, and return."""
_MAX_CONCURRENCY = 1000
"""The receipts that one request can extend."""
_REPORT_SECONDS = 5
"""How long after the stop timeout a service still waits for its requests."""


class HandlersHung(RuntimeError):
    """A service cannot continue, because too many of its handlers never return."""


class AbandonedCalls[Unit]:
    """The handlers that still run, although their service no longer waits for them."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._since: dict[Unit, float] = {}

    def add(self, unit: Unit) -> None:
        with self._lock:
            self._since[unit] = time.monotonic()

    def discard(self, unit: Unit) -> None:
        with self._lock:
            self._since.pop(unit, None)

    def count_hung(self, now: float) -> int:
        with self._lock:
            return sum(now - since >= _HUNG_SECONDS for since in self._since.values())


class Runner[Unit](ABC):
    """Runs handlers, and reports the end of each to Service.finished."""

    @abstractmethod
    def start(self, units: list[Unit]) -> None: ...

    def cancel(self, unit: Unit) -> None:  # noqa: B027
        """Interrupt a handler if that is safe. For a thread it is not."""

    def close(self) -> None:  # noqa: B027
        """Called when the service has ended."""

    def is_closed(self) -> bool:
        """Report whether handlers can no longer run."""
        return False


class Service[Unit](ABC):
    """One call of work or consume. A unit takes one slot: it is a job, or a partition's turn."""

    _noun: str
    """What it handles, for log messages."""
    runner: Runner[Unit]

    def __init__(
        self, session: Session, name: str, concurrency: int, stop_timeout: Duration | None
    ) -> None:
        if not 1 <= concurrency <= _MAX_CONCURRENCY:
            raise ValueError(f"concurrency must be from 1 to {_MAX_CONCURRENCY}")
        self.name = name
        self.session = session
        self.concurrency = concurrency
        self.abandoned = AbandonedCalls[Unit]()
        self._stop_timeout = time_limit("stop_timeout", stop_timeout)
        self._context = contextvars.copy_context()  # for the token function
        self._stop: Stop | None = None
        self._interrupted = False
        self._failure: BaseException | None = None
        self._done = threading.Event()

    def run(self, runner: Runner[Unit], stop: Stop | None) -> None:
        self.runner = runner
        self._stop = stop
        try:
            self.spawn(self._serve)
            self._supervise()
        finally:  # also after the KeyboardInterrupt of a second signal
            self._interrupted = True
            self._done.set()
            runner.close()
        if self._failure is not None:
            raise self._failure

    def start(
        self,
        runner: Runner[Unit],
        stop: Stop | None,
        ended: Callable[[BaseException | None], object],
    ) -> None:
        """Like run, but in another thread."""

        def run() -> None:
            try:
                self.run(runner, stop)
            except BaseException as error:
                ended(error)
            else:
                ended(None)

        self.session.threads.start(run)

    def interrupt(self) -> None:
        """Stop without waiting for the handlers."""
        self._interrupted = True

    def abort(self) -> None:
        """Stop because a handler is ending the process."""
        self.interrupt()

    def started(self, count: int = 1) -> None:  # noqa: B027
        """Called when handlers have begun to run."""

    @abstractmethod
    def finished(self, unit: Unit, failure: BaseException | None) -> bool:
        """Take a handler's result, and report whether it succeeded in time. This does not block."""

    @abstractmethod
    def _begin(self) -> None:
        """Start the background loops."""

    @abstractmethod
    def _receive(self) -> None:
        """Fetch and start more work, or wait briefly."""

    @abstractmethod
    def _end(self) -> None:
        """Wait for the running handlers, and report their results."""

    @abstractmethod
    def _tick(self, now: float, elapsed: float) -> None:
        """Check the timers."""

    @abstractmethod
    def _abandon_all(self) -> None:
        """Stop waiting for the running handlers."""

    def is_stopping(self) -> bool:
        requested = self._stop is not None and self._stop.is_set()
        return requested or self._interrupted or self._failure is not None

    def fail(self, error: BaseException) -> None:
        """Make run raise an error. It is logged, because nobody may await a background task."""
        if self._failure is None:
            log.error("%s: stopping after an error: %r", self.name, error)
            self._failure = error

    def spawn(self, function: Callable[..., object], *args: object) -> None:
        def guarded() -> None:
            try:
                function(*args)
            except BaseException as error:
                if not self._done.is_set():
                    self.fail(error)

        self.session.threads.start(partial(self._context.copy().run, guarded))

    def _serve(self) -> None:
        try:
            self._begin()
            while not self.is_stopping():
                self._receive()
        except BaseException as error:
            self.fail(error)
        try:
            self._end()
        except BaseException as error:
            self.fail(error)
        self._done.set()

    def _supervise(self) -> None:
        stop_at = None
        last = time.monotonic()
        while not self._done.wait(TICK):
            now = time.monotonic()
            self._tick(now, now - last)
            last = now
            self._check_hung(now)
            if self.runner.is_closed():
                self.interrupt()
            if stop_at is None and self.is_stopping():
                stop_at = now + self._stop_timeout
                if isinstance(self._stop, Signals) and self._stop.is_set():
                    text = "%s: finishing the running %s; signal again to exit at once"
                    log.warning(text, self.name, self._noun)
            out_of_time = stop_at is not None and now >= stop_at
            if out_of_time or self._interrupted:
                self._abandon_all()
            if stop_at is not None and now >= stop_at + _REPORT_SECONDS:
                log.warning("%s: no broker responds, so %s may run again", self.name, self._noun)
                return

    def _check_hung(self, now: float) -> None:
        hung = self.abandoned.count_hung(now)
        if hung >= _MAX_HUNG and not self.is_stopping():
            text = f"{hung} handlers still run after their timeout or cancel; restart the process"
            self.fail(HandlersHung(f"{self.name}: {text}"))


def check_count(name: str, count: int) -> None:
    if not isinstance(count, int) or count < 1:
        raise ValueError(f"{name} must be a positive integer, not {count!r}")


def time_limit(name: str, timeout: Duration | None) -> float:
    seconds = math.inf if timeout is None else to_seconds(name, timeout)
    if seconds == 0:
        raise ValueError(f"{name} must be above 0, or None for no limit")
    return seconds
