"""The loops of consume.

1. The poller fills a buffer for each partition, and pauses the partitions that have enough. A
   response has the records of one broker, so several responses stay open for concurrency.
2. The scheduler passes the buffered records to the handler.
3. Finished records are committed in the background.
4. Heartbeats keep the session, report blocked records, and show changes of the assignment.

Every disturbance, such as a rebalance, seek or failover, makes the buffer stale and has the same
remedy, a reset: start nothing, let the running calls end, commit, and drop the buffer. The next
poll releases its records.

A reset waits only briefly. If a call is still running, its responses must stay open, so that it can
commit and no other member gets its partition. The partitions then drain one by one: each is
committed, released and forgotten once it has no call. Polls bring back those that the member still
owns, so it need not know its assignment.
"""

import logging
import math
import time

from .._cluster import log
from .._errors import SkeinError
from .._records import Duration, to_seconds
from .._service import TICK, Service, check_count, time_limit
from .._source import RETRY_PAUSE
from .buffer import Buffer, Partition, TopicPartition
from .committer import Committer
from .member import RECORD_OVERHEAD, Member
from .reports import Outage, log_assignment
from .retries import RetryPolicy
from .scheduler import Scheduler
from .turn import Turn

_POLL_RECORDS = 1000
_POLL_WAIT = 1
_HEARTBEAT_INTERVAL = 1
_COMMIT_INTERVAL = 0.2
_RESET_WAIT = 0.5
"""How long a reset waits for the running calls."""
_RESET_COMMIT_SECONDS = 2
"""How long a reset retries its commit. Giving up repeats records, but waiting stalls them all."""
_RESUME_SECONDS = 1
"""A long poll can resume one that is this old, and get records that were released meanwhile."""


class Consumer(Service[Turn]):
    _noun = "records"

    def __init__(
        self,
        member: Member,
        policy: RetryPolicy,
        concurrency: int = 1,
        handler_timeout: Duration | None = None,
        stop_timeout: Duration | None = None,
        max_records: int = 1,
        max_wait: Duration = 0,
    ) -> None:
        check_count("concurrency", concurrency)
        check_count("max_records", max_records)
        super().__init__(member.session, f"group {member.group}", concurrency, stop_timeout)
        limit = time_limit("handler_timeout", handler_timeout)
        wait = to_seconds("max_wait", max_wait)
        self.scheduler = Scheduler(self, member, policy, max_records, limit, wait)
        self._member = member
        self._max_records = max_records
        self._committer = Committer(member)
        self._outage = Outage(self.name)
        self._registered = False
        self._released_at = -math.inf
        self._lock = self.scheduler.lock
        self._assignment: str | None = None  # under the lock

    @property
    def _buffer(self) -> Buffer:
        return self.scheduler.buffer

    def finished(self, turn: Turn, failure: BaseException | None) -> bool:
        return self.scheduler.finished(turn, failure)

    def _tick(self, now: float, elapsed: float) -> None:
        self.scheduler.tick(now)

    def _abandon_all(self) -> None:
        self.scheduler.abandon_all()

    # Polling

    def _begin(self) -> None:
        self.scheduler.tick(time.monotonic())  # the first call may already block the process
        self.spawn(self._keep_session)
        self.spawn(self._keep_committing)

    def _receive(self) -> None:
        try:
            may_settle = self._buffer.unsettled and not self.scheduler.running
            if may_settle:
                self._buffer.stale = True
            if self._buffer.stale:
                self._reset()
            elif not self._registered:
                self._member.register()
                self._registered = True
                self._heartbeat()
            elif drained := self._drained():
                self._release(drained)
            else:
                self._poll()
        except SkeinError as error:
            if error.status == 409 and self._registered:
                text = "%s: the session has ended, so uncommitted records may run again"
                log.warning(text + "; joining again", self.name)
                self.scheduler.lose_session()
                self._registered = False
            else:
                self._outage.tolerate("poll", error)
            time.sleep(RETRY_PAUSE)

    def _poll(self) -> None:
        buffer = self._buffer
        turn_ended = self.scheduler.turn_ended
        with self._lock:
            if buffer.is_full():
                turn_ended.wait(TICK)
                return
            ahead = list(buffer.newest.values())
            share = buffer.share()
            paused = self._paused(share)
        sent = time.monotonic()
        # A paused partition may soon need more.
        may_wait = not paused and sent >= self._released_at + _RESUME_SECONDS
        records = max(min(_POLL_RECORDS, share // RECORD_OVERHEAD), self._max_records)
        poll = self._member.poll(ahead, paused, records, share, _POLL_WAIT if may_wait else 0)
        self._outage.succeeded("poll")
        with self._lock:
            self._observe(sent, poll.assignment)
            if poll.id is not None:
                buffer.add(poll.id, poll.batches)
                self.scheduler.schedule()
            elif poll.retry_later or not may_wait:
                turn_ended.wait_for(lambda: self._has_resumed(paused, share), TICK)

    def _is_paused(self, partition: Partition, share: int) -> bool:
        if partition.draining or partition.size >= share:
            return True
        return self.scheduler.retry_of(partition) is not None

    def _paused(self, share: int) -> list[TopicPartition]:
        """Return the fullest first, because a poll can name only so many."""
        gathering = self.scheduler.gathering(time.monotonic())
        partitions = self._buffer.partitions.values()
        paused = [p for p in partitions if p.key not in gathering and self._is_paused(p, share)]
        paused.sort(key=lambda partition: partition.size, reverse=True)
        return [partition.key for partition in paused]

    def _has_resumed(self, paused: list[TopicPartition], share: int) -> bool:
        partitions = self._buffer.partitions
        return not all(self._is_paused(partitions[key], share) for key in paused)

    # Membership

    def _keep_session(self) -> None:
        while not self._done.wait(_HEARTBEAT_INTERVAL):
            try:
                if self._registered:
                    self._heartbeat()
            except SkeinError as error:
                if error.status == 409:
                    self.scheduler.lose_session()  # the next poll gets 409 too, and registers
                else:
                    self._outage.tolerate("heartbeat", error)

    def _heartbeat(self) -> None:
        sent = time.monotonic()
        self._observe(sent, self._member.heartbeat(self.scheduler.blocked()))
        self._outage.succeeded("heartbeat")

    def _observe(self, sent: float, assignment: str | None) -> None:
        with self._lock:
            self.scheduler.renew_session(sent)
            if assignment in (None, self._assignment):
                return
            self._assignment = assignment
            self._buffer.stale = True
        if log.isEnabledFor(logging.INFO):
            self.spawn(self._log_assignment, assignment)

    def _log_assignment(self, assignment: str) -> None:
        try:
            partitions = self._member.look_up_assignment()
        except SkeinError as error:
            log.info("%s: the assignment has changed, but is unknown: %s", self.name, error)
            return
        if assignment == self._assignment and not self.is_stopping():
            log_assignment(self.name, partitions)

    # Commits

    def _keep_committing(self) -> None:
        verify_at = 0.0
        while not self._done.wait(_COMMIT_INTERVAL):
            now = time.monotonic()
            verify = now >= verify_at
            if verify:
                verify_at = now + _HEARTBEAT_INTERVAL
            try:
                self._committer.commit(self._buffer, verify)
            except SkeinError as error:
                self._outage.tolerate("commit", error)
            else:
                self._outage.succeeded("commit")
            self.scheduler.schedule()  # the records that have waited for the commit

    def _reset(self) -> None:
        self._await_calls(time.monotonic() + _RESET_WAIT)
        with self._lock:  # before the commit, which may miss a call that ends meanwhile
            running = [turn.partition for turn in self.scheduler.running.values()]
        self._commit_for(_RESET_COMMIT_SECONDS)
        if self.is_stopping():  # _end goes on trying to commit
            return
        is_draining = self._committer.drain(self._buffer, running)
        if not is_draining:
            with self._lock:
                self._buffer.clear()
                self.scheduler.buffer = Buffer(self._lock)

    def _drained(self) -> list[Partition]:
        """Return the draining partitions that no call can still commit."""
        with self._lock:
            draining = [p for p in self._buffer.partitions.values() if p.draining]
            return [p for p in draining if p.lost or not p.has_turn]

    def _release(self, partitions: list[Partition]) -> None:
        self._commit_for(_RESET_COMMIT_SECONDS)
        self._committer.release_drained(self._buffer, partitions)
        self._released_at = time.monotonic()

    def _end(self) -> None:
        self._buffer.stale = True
        self._await_calls(math.inf)
        self._commit_for(self.session.cluster.timeout)
        if self._registered:
            self._registered = False
            self._member.leave()

    def _await_calls(self, deadline: float) -> None:
        """Meanwhile, release the other partitions, so that their next owners need not wait."""
        running = self.scheduler.running
        while not self._done.is_set():
            left = min(deadline - time.monotonic(), _COMMIT_INTERVAL)
            with self._lock:
                ended = self.scheduler.turn_ended.wait_for(lambda: not running, left)
            if ended or time.monotonic() >= deadline:
                return
            self._committer.release(self._buffer, running)

    def _commit_for(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while not self._done.is_set():
            try:
                self._committer.commit(self._buffer)
                return
            except SkeinError as error:
                if not error.transient or time.monotonic() >= deadline:
                    log.warning("%s: records may run again: %s", self.name, error)
                    return
            time.sleep(RETRY_PAUSE)
