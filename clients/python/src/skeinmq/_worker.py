"""The loop of work().

1. The receiver asks for as many jobs as there are free slots. A job holds its slot until its result
   is reported.
2. The next receive carries the acks of finished jobs. While the receiver waits for anything but a
   slot, acks go in a request of their own. Failures always do.
3. Another thread extends the leases (_leases.py).

A handler is interrupted when its lease is lost, as by a cancel. The job is reported only once the
handler has returned, because the broker then starts the next job of its key. A handler is abandoned
at its timeout, at the stop timeout, or one lease after such an interruption, and loses its slot.
"""

import asyncio
import math
import threading
import time
from collections.abc import Callable
from functools import partial

from . import _calls
from ._calls import Call, Topics
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import (
    BackOff,
    DeadLetter,
    LeaseLost,
    Postpone,
    RetryLater,
    SkeinError,
    describe,
    unwrap,
)
from ._leases import Leases
from ._records import Duration, Job, to_seconds
from ._service import TICK, Service, time_limit
from ._session import Session
from ._source import RETRY_PAUSE, Source
from ._trace import trace_fields

_MAX_CARRIED_ACKS = 500
_MAX_STALL_LEASE = 600
_STOPPED = "the worker stopped before the job finished"


class Worker(Service[Job]):
    """One call of work()."""

    _noun = "jobs"

    def __init__(
        self,
        session: Session,
        queue: str,
        topic: Topics,
        concurrency: int,
        lease: Duration | None,
        job_timeout: Duration | None,
        stop_timeout: Duration | None,
        decode: bool,
    ) -> None:
        super().__init__(session, f"queue {queue}", concurrency, stop_timeout)
        if lease is not None:
            lease = to_seconds("lease", lease)
            if not 1 <= lease <= 12 * 3600:
                raise ValueError("lease must be from 1 second to 12 hours")
        self._job_timeout = time_limit("job_timeout", job_timeout)
        self._queue = queue
        self._source = Source(session, queue, topic, lease, decode)
        self._out_of_time = False  # a stop no longer waits for handlers or late receives

        self._lock = threading.RLock()  # guards the rest
        self._changed = threading.Condition(self._lock)  # only the receiver waits for it
        self._leases = Leases(self._source, self._lock, self.is_stopping)
        self._running: dict[Job, float] = {}  # held jobs without a result, and their deadlines
        self._acks: list[Job] = []  # held jobs whose ack is in no request yet
        self._starting = 0
        self._carrying = False  # the receiver will take _acks soon
        self._acking = False
        self._back_off_until = 0.0

    def abort(self) -> None:
        """Stop, and let the leases of the running jobs expire, because the process is ending.

        The queue then treats it as a crash. Nacks would bring the same jobs together again.
        """
        with self._lock:
            for job in self._running:
                job.lease_lost = True
            self._leases.remove(list(self._running))
            self._running.clear()
        self.interrupt()

    def started(self, count: int = 1) -> None:
        with self._lock:
            self._starting -= count
            self._wake_receiver()

    def finished(self, job: Job, failure: BaseException | None) -> bool:
        if failure is not None:
            failure = unwrap(failure)
        with self._lock:
            if isinstance(failure, BackOff):
                until = time.monotonic() + to_seconds("delay", failure.delay)
                self._back_off_until = max(self._back_off_until, until)
            if self._running.pop(job, None) is None:
                self.abandoned.discard(job)
                return False
            if failure is None and job._settled is None and not job.lease_lost:
                self._acks.append(job)
                self._flush_acks()
                self._wake_receiver()
                return True
        canceled_with_worker = self._interrupted and isinstance(failure, asyncio.CancelledError)
        if job._settled:
            self._log_failure(job, failure)
            self._release([job], [])
        elif job.lease_lost or canceled_with_worker:  # the handler may have given up by returning
            self.spawn(self._report, job, partial(self._nack_interrupted, job))
        else:
            self._log_failure(job, failure)
            self.spawn(self._report, job, partial(self._nack, job, failure))
        return failure is None and job._settled is True

    def _log_failure(self, job: Job, failure: BaseException | None) -> None:
        if failure is not None and not isinstance(failure, DeadLetter | RetryLater):
            log.error("queue %s: job %s failed", self._queue, job.id, exc_info=failure)

    def _wake_receiver(self) -> None:
        if self._starting == 0:
            self._changed.notify()

    # Interruptions

    def _tick(self, now: float, elapsed: float) -> None:
        self._check_stall(elapsed)
        self._interrupt_lost(now)
        reason = f"the job timed out after {self._job_timeout:g}s"
        self._abandon(now, reason, lambda job: _calls.nack(job, None, reason))

    def _abandon_all(self) -> None:
        self._out_of_time = True
        self._abandon(math.inf, _STOPPED, self._nack_interrupted)

    def _interrupt_lost(self, now: float) -> None:
        with self._lock:
            ended = [job for job in self._running if self._leases.held[job].ended]
            # A handler that settles its own job ends the lease too.
            jobs = [job for job in ended if not job.lease_lost and job._settled is None]
            for job in jobs:
                job.lease_lost = True
                self._running[job] = min(self._running[job], now + self._source.lease)
        for job in jobs:
            text = "queue %s: job %s was canceled or lost its lease; interrupting its handler"
            log.warning(text, self._queue, job.id)
            self.runner.cancel(job)

    def _abandon(self, until: float, reason: str, result: Callable[[Job], Call[list[Job]]]) -> None:
        """Stop waiting for the running jobs whose deadlines are not after until."""
        with self._lock:
            jobs = [job for job, deadline in self._running.items() if deadline <= until]
            for job in jobs:
                del self._running[job]
                self._leases.held[job].ended = True
                self.abandoned.add(job)
        for job in jobs:
            if job.lease_lost:
                log.error("queue %s: job %s: its handler ignores lease_lost", self._queue, job.id)
                self._release([job], [])
                continue
            log.error("queue %s: job %s: %s", self._queue, job.id, reason)
            job.lease_lost = True
            self.runner.cancel(job)
            self.spawn(self._report, job, partial(result, job))

    def _check_stall(self, seconds: float) -> None:
        source = self._source
        if seconds < source.lease * 3 / 4:
            return
        lease = max(source.own_lease or source.lease, min(math.ceil(seconds * 3), _MAX_STALL_LEASE))
        source.own_lease = lease
        log.warning(
            "queue %s: no lease could be extended for %.1fs, so jobs may run again. A handler held "
            "the GIL, or the process was suspended. Set a longer lease, or move that call to a "
            "ProcessPoolExecutor. This worker now uses a lease of %gs",
            self._queue,
            seconds,
            lease,
        )

    # Receiving

    def _begin(self) -> None:
        self.spawn(self._leases.keep, self._done)

    def _end(self) -> None:
        self._drain()
        while self._source.late.pending and not self._out_of_time:
            time.sleep(TICK)

    def _takes_jobs(self) -> bool:
        return not self.is_stopping() and time.monotonic() >= self._back_off_until

    def _receive(self) -> None:
        with self._lock:
            if not self._takes_jobs():
                self._stop_carrying()
                self._changed.wait(TICK)
                return
            self._carrying = True
            acks = self._acks[:_MAX_CARRIED_ACKS]
            busy = len(self._leases.held) - len(acks)
            if self._starting > 0 or busy >= self.concurrency:
                woken = self._changed.wait(TICK)
                if not woken:
                    self._stop_carrying()
                return
            del self._acks[: len(acks)]
            if not acks:
                self._stop_carrying()
        delivery = None
        try:
            delivery = self._source.receive(self.concurrency - busy, acks)
        finally:
            self._acked(acks, delivery.lost_acks if delivery else None)
        if delivery is None:
            self._stop_carrying()
            time.sleep(RETRY_PAUSE)
        elif not delivery.jobs:
            return
        elif not self._takes_jobs():
            self._hand_back(delivery.jobs)
        elif delivery.suspect:
            self._isolate(delivery.jobs[0], delivery.turn or 2 * self._source.lease)
        else:
            with self._lock:
                self._leases.add(delivery.jobs, time.monotonic())
            self._start(delivery.jobs)

    def _start(self, jobs: list[Job]) -> None:
        deadline = time.monotonic() + self._job_timeout
        with self._lock:
            self._carrying = True
            self._running.update(dict.fromkeys(jobs, deadline))
            self._starting += len(jobs)
        self.runner.start(jobs)

    def _hand_back(self, jobs: list[Job]) -> None:
        self._stop_carrying()
        try:
            self._source.send(_give_back(jobs))
        except LeaseLost:
            pass
        except SkeinError as error:
            log.warning("queue %s: unstarted jobs wait for their leases: %s", self._queue, error)
        self._release(jobs, [])

    def _drain(self) -> None:
        self._wait_until(lambda: not self._leases.held)

    def _wait_until(self, condition: Callable[[], bool]) -> None:
        with self._lock:
            self._stop_carrying()
            while not condition() and not self._done.is_set():
                self._changed.wait(TICK)

    # Suspects

    def _isolate(self, job: Job, turn: float) -> None:
        """Run a job that may have crashed a worker, so that another crash counts only against it.

        1. The suspect is reserved until each other job has ended, or has run for a turn.
        2. All workers' jobs are reserved instead. The suspect starts once that is confirmed.
        3. Its turn ends when it is reported, or after turn seconds. The worker then receives again.
        """
        text = "queue %s: job %s may have crashed a worker, so it runs alone for up to %gs"
        log.warning(text, self._queue, job.id, turn)
        leases = self._leases
        with self._lock:
            leases.add([job], time.monotonic())
            leases.set_waiting(job)
            lease = leases.held[job]

        def may_start() -> bool:
            return self._takes_jobs() and not lease.ended

        def others_are_done() -> bool:
            others = [held for held in leases.held.values() if held is not lease]
            return all(held.since + turn <= time.monotonic() for held in others)

        turns = leases.turns
        has_turn = False
        try:
            self._wait_until(lambda: others_are_done() or not may_start())
            while may_start() and not has_turn:
                has_turn = turns.lock.acquire(timeout=TICK)
            is_ready = has_turn and self._begin_turn(job, may_start)
            if not is_ready:
                self._hand_back([job])
                return
            lease.since = time.monotonic()
            self._start([job])
            self._wait_until(
                lambda: job not in leases.held or time.monotonic() >= lease.since + turn
            )
        finally:
            if has_turn:
                turns.current = None
                turns.lock.release()
            leases.set_waiting(None)

    def _begin_turn(self, job: Job, may_start: Callable[[], bool]) -> bool:
        """Reserve the other jobs instead of the suspect, and report whether it can start."""
        self._leases.turns.current = job
        self._leases.set_waiting(None)
        deadline = time.monotonic() + self._source.lease
        while may_start() and time.monotonic() < deadline:
            if self._leases.turns.are_confirmed():
                return may_start()
            time.sleep(TICK)
        return False

    # Results

    def _stop_carrying(self) -> None:
        with self._lock:
            self._carrying = False
            self._flush_acks()

    def _flush_acks(self) -> None:
        if self._acks and not self._carrying and not self._acking:
            self.spawn(self._send_acks, self._acks)
            self._acks = []
            self._acking = True

    def _send_acks(self, jobs: list[Job]) -> None:
        try:
            lost = self._source.send(_calls.ack(jobs), ATTEMPT_TIMEOUT)
        except Exception:
            lost = None
        self._acked(jobs, lost)
        with self._lock:
            self._acking = False
            self._flush_acks()

    def _acked(self, jobs: list[Job], lost: list[Job] | None) -> None:
        """If the request failed, repeat each ack alone, so that one partition holds up no other."""
        if lost is not None:
            self._release(jobs, lost)
            return
        for job in jobs:
            self.spawn(self._report, job, partial(_calls.ack, job))

    def _nack(self, job: Job, failure: BaseException | None) -> Call[list[Job]]:
        if failure is None:  # an ack would drop the job or its outputs
            return _calls.nack(job, None, "its transaction or nack failed")
        trace = trace_fields(failure)
        if isinstance(failure, DeadLetter):
            return _calls.nack(job, None, str(failure), dead=True, trace=trace)
        if isinstance(failure, Postpone):
            return _calls.nack(job, failure.delay, str(failure), count=False)
        if isinstance(failure, RetryLater):
            reason = str(failure) or f"the handler raised {type(failure).__name__}"
            return _calls.nack(job, failure.delay, reason, trace=trace)
        return _calls.nack(job, None, describe(failure), trace=trace)

    def _nack_interrupted(self, job: Job) -> Call[list[Job]]:
        if self._source.at_most_once:
            return _calls.nack(job, None, _STOPPED)
        return _give_back([job])

    def _report(self, job: Job, result: Callable[[], Call[list[Job]]]) -> None:
        """Send a result, through any outage unless the worker is stopping."""
        while True:
            try:
                self._source.send(result())
            except Exception as error:
                if isinstance(error, SkeinError) and error.transient and not self.is_stopping():
                    time.sleep(RETRY_PAUSE)
                    continue
                is_expected = job.lease_lost and isinstance(error, LeaseLost)
                if not is_expected:
                    log.warning("queue %s: job %s may run again: %s", self._queue, job.id, error)
            self._release([job], [])
            return

    def _release(self, jobs: list[Job], lost: list[Job]) -> None:
        for job in lost:
            text = "queue %s: job %s may run again: the lease was lost"
            log.warning(text, self._queue, job.id)
        with self._lock:
            self._leases.remove(jobs)
            self._wake_receiver()


def _give_back(jobs: list[Job]) -> Call[list[Job]]:
    """Return the call that makes jobs ready again, without using up their deliveries."""
    return _calls.nack(jobs, 0, "", count=False)
