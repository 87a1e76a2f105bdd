"""The loop of work().

1. The receiver asks for as many jobs as there are free slots. A job holds its slot until its result
   is reported.
2. The next receive carries the acks of finished jobs. While the receiver waits for anything but a
   slot, acks go in a request of their own. Failures always do.
3. The extender renews all leases in one request.
"""

import math
import threading
import time
from collections.abc import Callable
from functools import partial

from . import _calls
from ._calls import Call, Topics
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import DeadLetter, Postpone, RetryLater, SkeinError, describe, unwrap
from ._fork import ProcessPools
from ._records import Duration, Job, to_seconds
from ._service import MAX_ABANDONED, TICK, Service, time_limit
from ._session import Session
from ._source import RETRY_PAUSE, Source
from ._trace import trace_fields

_MAX_CARRIED_ACKS = 500
_MAX_STALL_LEASE = 600

_suspect_turns = ProcessPools(threading.Lock)
"""Held by the worker that runs a suspect, so that no two suspects meet in a process."""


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
        self._held: set[Job] = set()
        self._running: dict[Job, float] = {}  # held jobs without a result, and their deadlines
        self._acks: list[Job] = []  # held jobs whose ack is in no request yet
        self._starting = 0
        self._abandoned = 0
        self._carrying = False  # the receiver will take _acks soon
        self._acking = False
        self._extend_at = math.inf

    def abort(self) -> None:
        """Stop, and let the leases of the running jobs expire, because the process is ending.

        The queue then treats it as a crash. Nacks would bring the same jobs together again.
        """
        with self._lock:
            for job in self._running:
                job.lease_lost = True
            self._held.difference_update(self._running)
            self._abandoned += len(self._running)
            self._running.clear()
        self.interrupt()

    def started(self, count: int = 1) -> None:
        with self._lock:
            self._starting -= count
            self._wake_receiver()

    def finished(self, job: Job, failure: BaseException | None) -> bool:
        with self._lock:
            if self._running.pop(job, None) is None:
                self._abandoned -= 1
                return False
            if failure is None and job._settled is None:
                self._acks.append(job)
                self._flush_acks()
                self._wake_receiver()
                return not job.lease_lost
        if failure is not None:
            failure = unwrap(failure)
        if failure is not None and not isinstance(failure, DeadLetter | RetryLater):
            log.error("queue %s: job %s failed", self._queue, job.id, exc_info=failure)
        if job._settled:
            self._release([job], [])
        else:
            self.spawn(self._report, job, partial(self._nack, job, failure))
        return failure is None and job._settled is True

    def _wake_receiver(self) -> None:
        if self._starting == 0:
            self._changed.notify()

    # Timeouts

    def _tick(self, now: float, elapsed: float) -> None:
        self._check_stall(elapsed)
        self._abandon(now, f"the job timed out after {self._job_timeout:g}s")

    def _abandon_all(self) -> None:
        self._out_of_time = True
        self._abandon(math.inf, "the worker stopped before the job finished")

    def _abandon(self, until: float, reason: str) -> None:
        """Fail the running jobs whose deadlines are not after until."""
        with self._lock:
            jobs = [job for job, deadline in self._running.items() if deadline <= until]
            for job in jobs:
                del self._running[job]
            crowded = self._abandoned >= MAX_ABANDONED
            self._abandoned += len(jobs)
        for job in jobs:
            log.error("queue %s: job %s: %s", self._queue, job.id, reason)
            job.lease_lost = True
            self.runner.cancel(job)
            self.spawn(self._report, job, partial(_calls.nack, job, None, reason))
        if jobs and crowded:
            self.log_crowding()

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
        self.spawn(self._keep_leases)

    def _end(self) -> None:
        self._drain()
        while self._source.late.pending and not self._out_of_time:
            time.sleep(TICK)

    def _receive(self) -> None:
        with self._lock:
            self._carrying = True
            acks = self._acks[:_MAX_CARRIED_ACKS]
            busy = len(self._held) - len(acks) + max(self._abandoned - MAX_ABANDONED, 0)
            if self._starting > 0 or busy >= self.concurrency:
                woken = self._changed.wait(TICK)
                if not woken:
                    self._stop_carrying()
                return
            if self.is_stopping():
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
        elif delivery.suspect:
            self._isolate(delivery.jobs[0])
        elif delivery.jobs:
            self._start(delivery.jobs)

    def _start(self, jobs: list[Job]) -> None:
        if self._hand_back(jobs):
            return
        now = time.monotonic()
        with self._lock:
            self._carrying = True
            self._held.update(jobs)
            self._running.update(dict.fromkeys(jobs, now + self._job_timeout))
            self._starting += len(jobs)
            self._extend_at = min(self._extend_at, now + self._source.lease / 4)
        self.runner.start(jobs)

    def _hand_back(self, jobs: list[Job]) -> bool:
        """Return unstarted jobs if the worker is stopping, and report whether it has."""
        if not self.is_stopping():
            return False
        try:
            self._source.send(_calls.nack(jobs, 0, "", count=False))
        except SkeinError as error:
            log.warning("queue %s: unstarted jobs wait for their leases: %s", self._queue, error)
        return True

    def _isolate(self, job: Job) -> None:
        """Run a job that may have crashed a worker, with no other job beside it."""
        self._stop_carrying()
        turn = _suspect_turns.get()
        extend_at = None
        while self._held or not turn.acquire(blocking=False):
            if self._hand_back([job]):
                return
            if extend_at is None or time.monotonic() >= extend_at:
                lost = self._source.extend([job], started=False)
                if lost:
                    return
                extend_at = time.monotonic() + self._extend_pause(lost)
            time.sleep(TICK)
        try:
            if extend_at is None or self._resume(job):
                self._start([job])
                self._drain()
        finally:
            turn.release()

    def _resume(self, job: Job) -> bool:
        """Mark a waiting suspect as started, and report whether the worker still has its lease."""
        while not self._hand_back([job]):
            lost = self._source.extend([job])
            if lost is not None:
                return not lost
            time.sleep(RETRY_PAUSE)
        return False

    def _drain(self) -> None:
        with self._lock:
            self._stop_carrying()
            while self._held and not self._done.is_set():
                self._changed.wait(TICK)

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

    def _report(self, job: Job, result: Callable[[], Call[list[Job]]]) -> None:
        """Send a result, through any outage unless the worker is stopping."""
        while True:
            try:
                self._source.send(result())
            except Exception as error:
                if isinstance(error, SkeinError) and error.transient and not self.is_stopping():
                    time.sleep(RETRY_PAUSE)
                    continue
                log.warning("queue %s: job %s may run again: %s", self._queue, job.id, error)
            self._release([job], [])
            return

    def _release(self, jobs: list[Job], lost: list[Job]) -> None:
        for job in lost:
            text = "queue %s: job %s may run again: the lease was lost"
            log.warning(text, self._queue, job.id)
        with self._lock:
            self._held.difference_update(jobs)
            self._wake_receiver()

    # Leases

    def _extend_pause(self, lost: list[Job] | None) -> float:
        return RETRY_PAUSE if lost is None else self._source.lease / 4

    def _keep_leases(self) -> None:
        while not self._done.wait(TICK):
            now = time.monotonic()
            with self._lock:
                if now < self._extend_at:
                    continue
                self._extend_at = math.inf
                jobs = [job for job in self._held if not job.lease_lost and not job._settled]
            if not jobs:
                continue
            lost = self._source.extend(jobs)
            with self._lock:
                self._extend_at = min(self._extend_at, now + self._extend_pause(lost))
                # The lease of any other job was ended by its own result.
                running = [j for j in lost or () if j in self._running and j._settled is None]
                for job in running:
                    job.lease_lost = True
            for job in running:
                text = "queue %s: job %s was canceled or lost its lease, but its handler still runs"
                log.warning(text, self._queue, job.id)
