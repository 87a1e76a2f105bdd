"""The leases of a worker's jobs, and the loop that extends them.

Once a job has gone a second without an extension, all are extended. The response shows which were
canceled. Shorter jobs cause no request.

An extension either confirms that its jobs have started, or reserves them. If a reserved lease
expires, the broker counts neither a crash nor a delivery. _should_reserve decides which a job gets,
and a change of that decision is sent at once. One thread sends every extension and waits for its
response, so an earlier decision cannot overtake a later one. A request that has timed out may still
do so, but the next extension corrects that.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from ._fork import ProcessPools
from ._records import Job
from ._service import TICK
from ._source import RETRY_PAUSE, Source

_EXTEND_SECONDS = 1


@dataclass(slots=True)
class Lease:
    since: float
    """When the job was received or, if it had to wait, when it started."""
    extended_at: float
    reserved: bool | None = False
    """As the broker has it. None while a change is unconfirmed."""
    ended: bool = False
    """It was lost or given up, and is no longer extended."""


class Turns:
    """The turns of suspects. All workers share them, because a crash ends the whole process."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        """Held during a turn, so that no two suspects meet."""
        self.current: Job | None = None
        self.workers: set[Leases] = set()

    def are_confirmed(self) -> bool:
        return all(leases.are_confirmed() for leases in self.workers.copy())


_turns = ProcessPools(Turns)


class Leases:
    """The jobs that hold a worker's slots. The worker's lock guards the attributes."""

    def __init__(
        self, source: Source, lock: threading.RLock, is_stopping: Callable[[], bool]
    ) -> None:
        self.held: dict[Job, Lease] = {}
        self.turns = _turns.get()
        self._source = source
        self._lock = lock
        self._is_stopping = is_stopping
        self._waiting: Job | None = None
        self._changed = threading.Event()

    def add(self, jobs: list[Job], now: float) -> None:
        for job in jobs:
            self.held[job] = Lease(now, now)

    def remove(self, jobs: list[Job]) -> None:
        for job in jobs:
            self.held.pop(job, None)

    def set_waiting(self, job: Job | None) -> None:
        """Name the suspect that waits for its turn."""
        with self._lock:
            self._waiting = job
        self._changed.set()

    def are_confirmed(self) -> bool:
        """Report whether the broker has each lease as it should be."""
        with self._lock:
            return all(lease.reserved == self._should_reserve(job) for job, lease in self._open())

    def keep(self, done: threading.Event) -> None:
        self.turns.workers.add(self)
        while not done.is_set():
            self._changed.wait(TICK)
            self._changed.clear()
            if not self._are_due():
                continue
            results = [self._extend(reserve) for reserve in (True, False)]
            if not all(results):
                done.wait(RETRY_PAUSE - TICK)
        self.turns.workers.remove(self)

    def _should_reserve(self, job: Job) -> bool:
        """Report whether the end of the process should cost the job nothing."""
        if job is self._waiting:
            return True
        if self._source.at_most_once:
            return False
        suspect = self.turns.current
        is_beside_suspect = suspect is not None and job is not suspect
        return self._is_stopping() or is_beside_suspect

    def _open(self) -> list[tuple[Job, Lease]]:
        return [
            (job, lease) for job, lease in self.held.items() if not lease.ended and not job._settled
        ]

    def _are_due(self) -> bool:
        stale = time.monotonic() - min(_EXTEND_SECONDS, self._source.lease / 4)
        with self._lock:
            is_stale = any(lease.extended_at <= stale for _, lease in self._open())
            return is_stale or not self.are_confirmed()

    def _extend(self, reserve: bool) -> bool:
        """Extend the leases of one kind, and report whether that has succeeded."""
        now = time.monotonic()
        with self._lock:
            leases = {
                job: lease for job, lease in self._open() if self._should_reserve(job) == reserve
            }
            for lease in leases.values():
                if lease.reserved != reserve:
                    lease.reserved = None
        if not leases:
            return True
        lost = self._source.extend(list(leases), started=not reserve)
        if lost is None:
            return False
        with self._lock:
            for lease in leases.values():
                lease.extended_at = now
                lease.reserved = reserve
            for job in lost:
                leases[job].ended = True
        return True
