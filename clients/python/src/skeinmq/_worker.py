"""The decisions of work(), which the threaded and the asyncio loop share."""

import _thread
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Protocol

from . import _calls
from ._calls import Call
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import DeadLetter, LeaseLost, RetryLater, SkeinError
from ._fork import after_fork
from ._records import Duration, Job, to_seconds

RETRY_PAUSE = 0.25
"""Seconds after a failed receive or extension."""
_RECEIVE_WAIT = 2
"""A stopping worker lets its receive end, because a canceled one could strand leased jobs."""
_MAX_CONCURRENCY = 1000
"""The receipts that one request can extend."""


class Stop(Protocol):
    """An event of threading or asyncio."""

    def is_set(self) -> bool: ...


class Worker:
    """The state of one call of work(). A job stays in running until its result is reported."""

    def __init__(
        self, queue: str, topic: str, concurrency: int, lease: Duration, stop: Stop | None
    ) -> None:
        self.queue, self.topic, self.concurrency = queue, topic, concurrency
        self.lease = to_seconds("lease", lease)
        if not 1 <= concurrency <= _MAX_CONCURRENCY:
            raise ValueError(f"concurrency must be from 1 to {_MAX_CONCURRENCY}")
        if not 1 <= self.lease <= 12 * 3600:
            raise ValueError("lease must be from 1 second to 12 hours")
        self.running: set[Job] = set()
        self.signaled = False  # not an Event, whose lock a signal handler could deadlock on
        self._stop = stop
        self._failing = False

    @property
    def stopping(self) -> bool:
        return self.signaled or (self._stop is not None and self._stop.is_set())

    @property
    def extend_interval(self) -> float:
        return self.lease / 4

    def receive(self) -> Call[list[Job]]:
        free = self.concurrency - len(self.running)
        call = _calls.receive(self.queue, self.topic, free, _RECEIVE_WAIT, self.lease)
        call.single_attempt = ATTEMPT_TIMEOUT + _RECEIVE_WAIT
        return call

    def received(self, jobs: list[Job]) -> None:
        self._failing = False
        self.running.update(jobs)

    def receive_failed(self, error: SkeinError) -> None:
        """Raise error unless waiting can help, as it does for a topic that does not exist yet."""
        if not error.transient and not (error.status == 404 and "unknown topic" in str(error)):
            raise error
        if not self._failing:
            log.warning("queue %s: retrying: %s", self.queue, error)
        self._failing = True

    def extend(self) -> tuple[list[Job], Call[list[Job]]] | None:
        """Return the jobs whose leases are open, and the call that extends them."""
        jobs = [job for job in self.running.copy() if not job.lease_lost and not job._settled]
        if not jobs:
            return None
        call = _calls.extend(jobs, self.lease)
        call.single_attempt = min(self.extend_interval, ATTEMPT_TIMEOUT)
        return jobs, call

    def extended(self, jobs: list[Job], outcome: list[Job] | SkeinError) -> float:
        """Mark the lost leases, and return the seconds before the next extension."""
        if isinstance(outcome, LeaseLost):
            outcome = jobs
        if isinstance(outcome, SkeinError):
            log.info("queue %s: extending leases: %s", self.queue, outcome)
            return RETRY_PAUSE if outcome.transient else self.extend_interval
        for job in outcome:
            job.lease_lost = job._settled is None  # otherwise the handler ended it
        return self.extend_interval

    def settle(self, job: Job, failure: BaseException | None) -> Call[list[Job]] | None:
        """Return the call that reports the handler's result, if one is needed."""
        if failure is not None and not isinstance(failure, DeadLetter | RetryLater):
            log.error("queue %s: job %s failed", self.queue, _name(job), exc_info=failure)
        if job._settled:
            return None
        if isinstance(failure, DeadLetter):
            return _calls.nack(job, None, str(failure), dead=True)
        if isinstance(failure, RetryLater):
            return _calls.nack(job, failure.delay, str(failure), dead=False)
        if failure is not None:
            return _calls.nack(job, None, f"{type(failure).__name__}: {failure}", dead=False)
        if job._settled is not None:  # an ack would drop the job or its outputs
            return _calls.nack(job, None, "its transaction or nack failed", dead=False)
        return _calls.ack(job)

    def settle_failed(self, job: Job, error: SkeinError) -> None:
        log.warning("queue %s: job %s may run again: %s", self.queue, _name(job), error)

    @contextmanager
    def handling_signals(self) -> Iterator[None]:
        """Stop at the first SIGINT or SIGTERM, unless the caller has passed stop."""
        if self._stop is not None or threading.current_thread() is not threading.main_thread():
            yield
            return
        _signaled_workers.add(self)
        if not _previous_handlers:
            for number in (signal.SIGINT, signal.SIGTERM):
                _previous_handlers[number] = signal.signal(number, _on_signal)
        try:
            yield
        finally:
            _signaled_workers.discard(self)
            if not _signaled_workers:
                _restore_handlers()


# One event loop can run several workers. Only the main thread uses these.
_signaled_workers: set[Worker] = set()
_previous_handlers: dict[int, Any] = {}


def _on_signal(number: int, frame: object) -> None:
    for worker in _signaled_workers:
        worker.signaled = True
        # Not on this thread, which the signal may have interrupted while it was logging.
        line = f"queue {worker.queue}: finishing the running jobs; signal again to exit at once"
        _thread.start_new_thread(log.warning, (line,))
    _restore_handlers()


def _restore_handlers() -> None:
    while _previous_handlers:
        number, handler = _previous_handlers.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _forget_workers() -> None:
    """Undo handling_signals in a forked child, which would otherwise ignore its first signal."""
    _signaled_workers.clear()
    for number in list(_previous_handlers):
        if signal.getsignal(number) is not _on_signal:  # the application has replaced it
            del _previous_handlers[number]
    _restore_handlers()


after_fork(_forget_workers)


def _name(job: Job) -> str:
    return f"{job.topic}/{job.partition}@{job.offset}"
