"""The loops of consume.

1. The poller fills a buffer for each partition, and pauses the partitions that have enough. A
   response has the records of one broker, so several responses stay open for concurrency.
2. Up to concurrency partitions have a turn, in which their records are handled in order. A failure
   ends the turn, and the partition gets no other until its retry is due.
3. Finished records are committed in the background.
4. Heartbeats keep the session, and report changes of the assignment.

Every disturbance, such as a rebalance, seek or failover, makes the buffer stale and has the same
remedy, a reset: start nothing, let the running calls end, commit, and drop the buffer. The next
poll releases its records. Until then, no other member gets the partition of a running call.
"""

import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from .._cluster import log
from .._errors import DeadLetter, RetryLater, SkeinError, Skip, describe, unwrap
from .._fork import current_process
from .._records import Duration
from .._service import TICK, Service, check_count
from .._source import RETRY_PAUSE
from .buffer import Batch, Buffer, GroupRecord, Partition, TopicPartition
from .committer import Committer
from .member import Member
from .retries import Retry, RetryPolicy

_POLL_RECORDS = 1000
_POLL_WAIT = 1
_HEARTBEAT_INTERVAL = 1
_COMMIT_INTERVAL = 0.2
_TURN_SECONDS = 0.02
_RESET_COMMIT_SECONDS = 2
"""How long a reset retries its commit. Giving up repeats records, but waiting stalls them all."""
_LOG_INTERVAL = 10


@dataclass(eq=False, slots=True)
class Turn:
    """A partition's use of a slot."""

    partition: Partition
    batch: Batch | None = None
    """Has the records of the call in progress."""
    abandoned: bool = False


class Consumer(Service[Turn]):
    _noun = "records"

    def __init__(
        self,
        member: Member,
        policy: RetryPolicy,
        concurrency: int = 1,
        stop_timeout: Duration | None = None,
        max_records: int = 1,
    ) -> None:
        check_count("concurrency", concurrency)
        check_count("max_records", max_records)
        super().__init__(member.session, f"group {member.group}", concurrency, stop_timeout)
        self._member = member
        self._policy = policy
        self._max_records = max_records
        self._committer = Committer(member)
        self._process = current_process()
        self._registered = False
        self._quiet_until = 0.0

        self._lock = threading.RLock()  # guards the rest
        self._turn_ended = threading.Condition(self._lock)
        self._buffer = Buffer(self._lock)
        self._running: dict[Partition, Turn] = {}
        self._retries: dict[TopicPartition, Retry] = {}
        self._assignment: str | None = None
        self._member_until = 0.0  # the session cannot expire earlier

    def is_forked(self) -> bool:
        """Report whether the caller is a child process, which must leave the group alone."""
        return current_process() != self._process

    # Turns

    def calls(self, turn: Turn) -> Iterator[list[GroupRecord]]:
        """Yield the records for each call of a turn. Asking for more marks the last as handled."""
        partition = turn.partition
        now = time.monotonic()
        end = now + _TURN_SECONDS
        while partition.batches and now < end and self._may_start(now):
            yield self._next_call(turn)
            succeeded = self.returned(turn)
            if not succeeded:
                return
            now = time.monotonic()

    def returned(self, turn: Turn) -> bool:
        """Finish the records of a call that has returned, and report whether the turn may go on."""
        batch = turn.batch
        if batch is None or batch.in_doubt or self.is_forked():
            return False
        with self._lock:
            if turn.abandoned or batch.lost:  # the handler may have given up
                return False
            if batch.transaction_begun:
                self._buffer.finish_transacted(turn.partition)
            self._pass(turn, batch)
        return True

    def finished(self, turn: Turn, failure: BaseException | None) -> bool:
        batch = turn.batch
        with self._lock:
            if turn.abandoned:
                return False
            if batch is None:
                self._end_turn(turn)
                return True
            if failure is None and batch.in_doubt:
                failure = RuntimeError("its transaction failed")
            if batch.transaction_begun:
                self._buffer.finish_transacted(turn.partition)
            if failure is None:
                self._end_turn(turn)
                return False
        self._spawn(self._handle_failure, turn, batch, unwrap(failure))
        return False

    def _may_start(self, now: float) -> bool:
        return not self._buffer.stale and now < self._member_until and not self._stopping

    def _next_call(self, turn: Turn) -> list[GroupRecord]:
        batch = turn.partition.batches[0]
        retry = self._retries.get(batch.key)
        isolating = retry is not None and batch.records[0].offset < retry.isolate_below
        if self._max_records == 1 or isolating:
            records = [batch.records[0]]
        else:
            records = list(islice(batch.records, self._max_records))
        if retry is not None:
            failures = retry.failures if retry.offset == records[0].offset else 0
            for record in records:
                record.attempts = failures + 1
        batch.handling = len(records)
        turn.batch = batch
        return records

    def _pass(self, turn: Turn, batch: Batch) -> None:
        """Move past the records of the turn's call. The caller holds the lock."""
        if batch.handling > 0:
            self._buffer.finish(turn.partition, batch.handling)
        batch.handling = 0
        turn.batch = None
        retry = self._retries.get(batch.key)
        if retry is not None:
            retry.due = retry.failures = 0
            if turn.partition.position >= retry.isolate_below:
                del self._retries[batch.key]

    def _end_turn(self, turn: Turn) -> None:
        with self._lock:
            if turn.batch is not None:
                turn.batch.handling = 0
            self._running.pop(turn.partition, None)
            self._turn_ended.notify()
            self._schedule()

    def _schedule(self) -> None:
        """Give the free slots to the partitions that have waited longest."""
        with self._lock:
            now = time.monotonic()
            if not self._may_start(now):
                return
            partitions = self._buffer.partitions
            ready = (
                partition for partition in partitions.values() if self._is_ready(partition, now)
            )
            turns = [Turn(p) for p in islice(ready, self.concurrency - len(self._running))]
            for turn in turns:
                self._running[turn.partition] = turn
                partitions[turn.partition.key] = partitions.pop(turn.partition.key)
            try:
                if turns:
                    self._runner.start(turns)
            except RuntimeError as error:  # no thread is available
                self._fail(error)

    def _is_ready(self, partition: Partition, now: float) -> bool:
        if not partition.batches or partition in self._running:
            return False
        retry = self._retry_of(partition)
        return retry is None or now >= retry.due

    def _tick(self, now: float, elapsed: float) -> None:
        self._schedule()

    def _abandon_all(self) -> None:
        with self._lock:
            turns = list(self._running.values())
            self._running.clear()
            for turn in turns:
                turn.abandoned = True
                for batch in turn.partition.batches:
                    batch.lost = True
        for turn in turns:
            log.warning("%s: stopped before a record of %s finished", self.name, turn.partition.key)
            self._runner.cancel(turn)

    # Failures

    def _retry_of(self, partition: Partition) -> Retry | None:
        """Return the failures of a partition's next record, which a seek may have replaced."""
        retry = self._retries.get(partition.key)
        if retry is None or not partition.batches:
            return None
        return retry if retry.offset == partition.batches[0].records[0].offset else None

    def _handle_failure(self, turn: Turn, batch: Batch, failure: BaseException) -> None:
        try:
            if batch.handling == 0:
                text = "%s: the handler of %s failed after its transaction"
                log.error(text, self.name, batch.key, exc_info=failure)
                return
            gave_up = self._apply_policy(turn.partition, batch, failure)
            if gave_up:
                with self._lock:
                    self._pass(turn, batch)
        finally:
            self._end_turn(turn)

    def _apply_policy(self, partition: Partition, batch: Batch, failure: BaseException) -> bool:
        """Report whether the failed record was skipped or dead-lettered."""
        record = batch.records[0]
        with self._lock:
            retry = self._retries.setdefault(partition.key, Retry(record.offset))
            if retry.offset != record.offset:
                retry.offset = record.offset
                retry.failures = 0
            action = self._policy.decide(retry, failure)
        if isinstance(failure, DeadLetter | RetryLater | Skip):
            reason = str(failure) or f"the handler raised {type(failure).__name__}"
        else:
            reason = describe(failure)
            text = "%s: record %s failed on attempt %d"
            log.error(text, self.name, record.id, record.attempts, exc_info=failure)

        if action == "retry" or batch.lost:
            return False
        if action == "stop":
            self._fail(failure)
            return False
        if batch.handling > 1:
            end = batch.records[batch.handling - 1].offset + 1
            with self._lock:
                self._retries[partition.key] = Retry(record.offset, isolate_below=end)
            return False
        if action == "skip":
            log.warning("%s: skipped record %s: %s", self.name, record.id, reason)
            return True
        return self._dead_letter(batch, record, reason)

    def _dead_letter(self, batch: Batch, record: GroupRecord, reason: str) -> bool:
        try:
            self._member.dead_letter(batch, record.offset, reason)
        except SkeinError as error:
            log.error("%s: cannot dead-letter record %s; retrying: %s", self.name, record.id, error)
            if error.status == 409:
                self._buffer.stale = True
            return False
        log.warning("%s: dead-lettered record %s: %s", self.name, record.id, reason)
        return True

    # Polling

    def _begin(self) -> None:
        self._spawn(self._keep_session)
        self._spawn(self._keep_committing)

    def _receive(self) -> None:
        try:
            if self._buffer.stale:
                self._reset()
            elif not self._registered:
                self._member.register()
                self._registered = True
                self._heartbeat()
            else:
                self._poll()
        except SkeinError as error:
            if error.status == 409 and self._registered:
                self._lose_session()
                self._registered = False
            else:
                self._tolerate(error)
            time.sleep(RETRY_PAUSE)

    def _poll(self) -> None:
        buffer = self._buffer
        with self._lock:
            if buffer.is_full():
                self._turn_ended.wait(TICK)
                return
            ahead = list(buffer.newest.values())
            paused = self._paused()
        wait = 0 if paused else _POLL_WAIT  # a paused partition may soon need more
        sent = time.monotonic()
        poll = self._member.poll(ahead, paused, max(_POLL_RECORDS, self._max_records), wait)
        with self._lock:
            self._observe(sent, poll.assignment)
            if poll.id is not None:
                buffer.add(poll.id, poll.batches)
                self._schedule()
            elif paused or poll.retry_later:
                self._turn_ended.wait_for(lambda: paused - self._paused(), TICK)

    def _paused(self) -> set[TopicPartition]:
        failing = {key for key, p in self._buffer.partitions.items() if self._retry_of(p)}
        return failing | self._buffer.full_partitions()

    def _tolerate(self, error: SkeinError) -> None:
        if not error.transient:
            raise error
        now = time.monotonic()
        if now >= self._quiet_until:
            self._quiet_until = now + _LOG_INTERVAL
            log.warning("%s: retrying: %s", self.name, error)

    # Membership

    def _keep_session(self) -> None:
        while not self._done.wait(_HEARTBEAT_INTERVAL):
            try:
                if self._registered:
                    self._heartbeat()
            except SkeinError as error:
                if error.status == 409:
                    self._lose_session()  # the next poll gets 409 too, and registers
                else:
                    self._tolerate(error)

    def _heartbeat(self) -> None:
        sent = time.monotonic()
        self._observe(sent, self._member.heartbeat())

    def _observe(self, sent: float, assignment: str | None) -> None:
        with self._lock:
            self._member_until = max(self._member_until, sent + self._member.session_timeout)
            if assignment not in (None, self._assignment):
                self._assignment = assignment
                self._buffer.stale = True

    def _lose_session(self) -> None:
        with self._lock:
            self._buffer.lose(self._buffer.partitions.values())
            self._buffer.stale = True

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
                self._tolerate(error)

    def _reset(self) -> None:
        self._await_calls()
        self._commit_for(_RESET_COMMIT_SECONDS)
        if not self._stopping:  # otherwise _end goes on trying to commit
            with self._lock:
                self._buffer.clear()
                self._buffer = Buffer(self._lock)

    def _end(self) -> None:
        self._buffer.stale = True
        self._await_calls()
        self._commit_for(self.session.cluster.timeout)
        if self._registered:
            self._registered = False
            self._member.leave()

    def _await_calls(self) -> None:
        """Meanwhile, release the other partitions, so that a slow call delays only its own."""
        while not self._done.is_set():
            with self._lock:
                ended = self._turn_ended.wait_for(lambda: not self._running, _COMMIT_INTERVAL)
            if ended:
                return
            self._committer.release(self._buffer, self._running)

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
