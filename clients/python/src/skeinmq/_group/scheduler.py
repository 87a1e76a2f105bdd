"""Gives partitions their turns, and takes the results of the calls.

Up to concurrency partitions have a turn, in which their records are handled in order. A failure
ends the turn, and the partition gets no other until its retry is due.

A handler's thread starts a call without the lock. While a partition has a turn, other threads only
append batches to it, unless they abandon the turn.
"""

import math
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

from .._cluster import log
from .._errors import DeadLetter, Postpone, RetryLater, SkeinError, Skip, describe, unwrap
from .._fork import current_process
from .._service import Service
from .._trace import trace_fields
from .buffer import Batch, Buffer, GroupRecord, Partition, TopicPartition
from .gathering import Gathering
from .member import Member
from .reports import Blocked, blocked_records, log_if_long
from .retries import Retry, RetryPolicy
from .turn import Turn

_TURN_SECONDS = 0.02
_MIN_BLOCKING_FAILURES = 2
"""One expired session does not exhaust a record, because the process may have been suspended."""


class Scheduler:
    def __init__(
        self,
        service: Service[Turn],
        member: Member,
        policy: RetryPolicy,
        max_records: int,
        handler_timeout: float,
        max_wait: float = 0,
    ) -> None:
        self._service = service
        self._name = service.name
        self._is_stopping = service.is_stopping
        self._member = member
        self._policy = policy
        self._max_records = max_records
        self._handler_timeout = handler_timeout
        self._process = current_process()
        self._stall_seconds = member.session_timeout * 3 / 4

        self.lock = threading.RLock()  # guards the rest
        self.turn_ended = threading.Condition(self.lock)
        self.buffer = Buffer(self.lock)
        self.running: dict[TopicPartition, Turn] = {}
        """A turn may have a lost partition of an earlier buffer. It still excludes another turn."""
        self._retries: dict[TopicPartition, Retry] = {}
        self._gathering = Gathering(max_records, max_wait)
        self._member_until = 0.0  # the session cannot expire earlier
        self._awake_at = math.inf  # when the timers were last checked
        self._stalled_at = 0.0
        self._suspects: dict[TopicPartition, Retry] = {}  # ran during the stall that ended then

    def is_forked(self) -> bool:
        """Report whether the caller is a child process, which must leave the group alone."""
        return current_process() != self._process

    # Calls

    def calls(self, turn: Turn) -> Iterator[list[GroupRecord]]:
        """Yield the records for each call of a turn. Asking for more marks the last as handled."""
        partition = turn.partition
        turn.thread = threading.get_ident()
        now = time.monotonic()
        end = now + _TURN_SECONDS
        while partition.batches and now < end and self._may_start(now):
            if partition.draining or partition.lost:
                return
            yield self._next_call(turn, now)
            now = time.monotonic()
            succeeded = self.returned(turn, now)
            if not succeeded or self._gathering.max_wait:  # the next batch must be gathered first
                return

    def returned(self, turn: Turn, now: float) -> bool:
        """Finish the records of a call that has returned, and report whether the turn may go on."""
        batch = turn.batch
        if batch is None or current_process() != self._process:
            return False
        if batch.transaction_begun and batch.in_doubt:
            return False
        with self.lock:
            if now - self._awake_at >= self._stall_seconds:  # before the timers have noticed
                self._check_stall(now)
            if turn.abandoned or batch.lost:  # the handler may have given up
                return False
            if batch.transaction_begun:
                self.buffer.finish_transacted(turn.partition)
            self._pass(turn, batch, succeeded=True)
        return True

    def finished(self, turn: Turn, failure: BaseException | None) -> bool:
        batch = turn.batch
        with self.lock:
            if turn.abandoned:
                self._service.abandoned.discard(turn)
                return False
            if batch is None:
                self._end_turn(turn)
                return True
            self._check_stall(time.monotonic())
            began = turn.since
            turn.since = math.inf
            if failure is None and batch.in_doubt:
                failure = RuntimeError("its transaction failed")
            if batch.transaction_begun:
                self.buffer.finish_transacted(turn.partition)
            if failure is None:
                self._end_turn(turn)
                return False
        failure = unwrap(failure)
        self._service.spawn(self._handle_failure, turn, batch, began, failure, None)
        return False

    def _may_start(self, now: float) -> bool:
        return not self.buffer.stale and now < self._member_until and not self._is_stopping()

    def _next_call(self, turn: Turn, now: float) -> list[GroupRecord]:
        batch = turn.partition.batches[0]
        retry = self._retries.get(batch.key) if self._retries else None
        first = batch.records[0]
        limit = self._max_records if retry is None else retry.limit(first.offset, self._max_records)
        if limit == 1:
            records = [first]
        else:
            with self.lock:
                turn.partition.join_batches(limit)
            records = list(islice(batch.records, limit))
        batch.handling = len(records)
        turn.since = now
        turn.record = first
        turn.batch = batch
        if retry is not None:
            is_retry = retry.offset == first.offset
            for record in records:
                record.attempts = retry.failures + 1 if is_retry else 1
            if is_retry and retry.verdict is not None:
                raise retry.verdict
        return records

    def _pass(self, turn: Turn, batch: Batch, succeeded: bool) -> None:
        """Move past the records of the turn's call. The caller holds the lock."""
        if batch.handling > 0:
            self.buffer.finish(turn.partition, batch.handling)
        batch.handling = 0
        turn.batch = None
        if not self._retries:
            return
        retry = self._retries.get(batch.key)
        record = turn.record
        if retry is None or record is None:
            return
        is_retry = record.offset == retry.offset
        is_ahead = not is_retry and turn.partition.position <= retry.offset
        if retry.blocked_process and is_ahead:  # the lost session left earlier ones uncommitted
            return
        if succeeded and is_retry and retry.error:
            log.info(
                "%s: record %s succeeded on attempt %d", self._name, record.id, record.attempts
            )
        if turn.partition.position >= retry.isolate_below:
            del self._retries[batch.key]
        else:
            self._retries[batch.key] = Retry(retry.offset, isolate_below=retry.isolate_below)

    # Turns

    def schedule(self) -> None:
        """Give the free slots to the partitions that have waited longest."""
        with self.lock:
            now = time.monotonic()
            if not self._may_start(now):
                return
            free = self._service.concurrency - len(self.running)
            gathering = self.gathering(now)
            turns: list[Turn] = []
            for partition in self.buffer.partitions.values():
                if len(turns) >= free:
                    break
                if partition.key not in gathering and self._is_ready(partition, now):
                    partition.has_turn = True
                    turns.append(Turn(partition))
                    self.running[partition.key] = turns[-1]
            for turn in turns:
                self.buffer.partitions.move_to_end(turn.partition.key)
            try:
                if turns:
                    self._service.runner.start(turns)
            except RuntimeError as error:  # no thread is available
                self._service.fail(error)

    def gathering(self, now: float) -> set[TopicPartition]:
        """Return the partitions that wait for more records. The caller holds the lock."""
        exempt = self.running.keys() | self._retries.keys()
        return self._gathering.waiting(self.buffer, exempt, now)

    def _is_ready(self, partition: Partition, now: float) -> bool:
        if not partition.batches or partition.draining or partition.key in self.running:
            return False
        if partition.source == self.buffer.closing:
            return False
        if self._is_suspect(partition.key) and any(map(self._is_suspect, self.running)):
            return False
        retry = self.retry_of(partition)
        return retry is None or now >= retry.due

    def _end_turn(self, turn: Turn) -> None:
        with self.lock:
            if turn.batch is not None:
                turn.batch.handling = 0
            turn.partition.has_turn = False
            self.running.pop(turn.partition.key, None)
            self._gathering.restart(turn.partition.key)
            self.turn_ended.notify()
            self.schedule()

    # Timers

    def tick(self, now: float) -> None:
        with self.lock:
            self._check_stall(now)
            self._awake_at = now
            turns = list(self.running.values())
        for turn in turns:
            log_if_long(self._name, turn, now)
            if now - turn.since >= self._handler_timeout:
                self._time_out(turn, now)
        self.schedule()

    def _time_out(self, turn: Turn, now: float) -> None:
        """Fail the running call in a turn that replaces the handler's."""
        location = turn.location()
        with self.lock:
            is_running = turn.batch is not None and not turn.abandoned
            if not is_running or now - turn.since < self._handler_timeout:
                return
            turn.abandoned = True
            self._service.abandoned.add(turn)
            batch = turn.partition.detach_call()
            if batch.transaction_begun:
                self.buffer.finish_transacted(turn.partition)
            successor = Turn(turn.partition, batch, turn.record)
            self.running[batch.key] = successor
        self._service.runner.cancel(turn)
        failure = TimeoutError(f"the call timed out after {self._handler_timeout:g}s")
        self._service.spawn(self._handle_failure, successor, batch, turn.since, failure, location)

    def abandon_all(self) -> None:
        with self.lock:
            turns = list(self.running.values())
            self.running.clear()
            for turn in turns:
                turn.abandoned = True
                for batch in turn.partition.batches:
                    batch.lost = True
        for turn in turns:
            log.warning(
                "%s: stopped before a record of %s finished", self._name, turn.partition.key
            )
            self._service.runner.cancel(turn)

    def blocked(self) -> Blocked:
        with self.lock:
            retries = {key: self.retry_of(p) for key, p in self.buffer.partitions.items()}
            failing = {key: retry for key, retry in retries.items() if retry is not None}
            return blocked_records(failing, self.running.values(), time.monotonic())

    # The session

    def renew_session(self, sent: float) -> None:
        """Take a request that has succeeded. The caller holds the lock."""
        self._member_until = max(self._member_until, sent + self._member.session_timeout)
        if sent >= self._stalled_at:
            self._suspects.clear()

    def lose_session(self) -> None:
        with self.lock:
            self._check_stall(time.monotonic())
            self.buffer.lose(self.buffer.partitions.values())
            self.buffer.stale = True
            self._retries.update(self._suspects)
            self._suspects.clear()

    def _check_stall(self, now: float) -> None:
        """Prepare a failure for each running call, in case the session has expired meanwhile."""
        seconds = now - self._awake_at
        if seconds < self._stall_seconds:
            return
        self._awake_at = self._stalled_at = now
        error = RuntimeError(
            f"the handler blocked the process for {seconds:.1f}s, so the session expired"
        )
        running = []
        for key, turn in self.running.items():
            if turn.batch is None or turn.record is None or turn.since > now:
                continue
            running.append(turn.record.id)
            retry = replace(self._retry_at(key, turn.record.offset, turn.since))
            failures = retry.failures + 1
            if self._policy.is_exhausted(failures) and failures >= _MIN_BLOCKING_FAILURES:
                retry.verdict = error  # applying it counts the failure
            else:
                retry.failures = failures
            retry.blocked_process = True
            retry.error = describe(error)
            retry.records = turn.batch.handling
            self._suspects[key] = retry
        log.warning(
            "%s: no heartbeat could be sent for %.1fs, so records may run again. A handler held "
            "the GIL, or the process was suspended. Set a longer session_timeout, or move that "
            "call to a ProcessPoolExecutor. Running: %s",
            self._name,
            seconds,
            ", ".join(running) or "nothing",
        )

    def _is_suspect(self, key: TopicPartition) -> bool:
        retry = self._retries.get(key)
        return retry is not None and retry.blocked_process

    # Failures

    def retry_of(self, partition: Partition) -> Retry | None:
        """Return the failures of a partition's next record, which a seek may have replaced."""
        retry = self._retries.get(partition.key)
        if retry is None or not partition.batches:
            return None
        return retry if retry.offset == partition.batches[0].records[0].offset else None

    def _retry_at(self, key: TopicPartition, offset: int, began: float) -> Retry:
        """Return the failures of a record so far, or a Retry for its first."""
        retry = self._retries.get(key)
        if retry is None:
            return Retry(offset, since=began)
        if retry.offset == offset and retry.since > 0:
            return retry
        return Retry(offset, isolate_below=retry.isolate_below, since=began)

    def _handle_failure(
        self, turn: Turn, batch: Batch, began: float, failure: BaseException, location: str | None
    ) -> None:
        """location is where a call that has not raised was."""
        try:
            if batch.handling == 0:
                text = "%s: the handler of %s failed after its transaction"
                log.error(text, self._name, batch.key, exc_info=failure)
                return
            gave_up = self._apply_policy(batch, began, failure, location)
            with self.lock:
                if gave_up:
                    self._pass(turn, batch, succeeded=False)
                elif any(map(_is_undecoded, islice(batch.records, batch.handling))):
                    turn.partition.draining = True  # the broker may be able to decode it now
        finally:
            self._end_turn(turn)

    def _apply_policy(
        self, batch: Batch, began: float, failure: BaseException, location: str | None
    ) -> bool:
        """Report whether the failed record was skipped or dead-lettered."""
        record = batch.records[0]
        is_request = isinstance(failure, DeadLetter | RetryLater | Skip)
        if is_request:
            reason = str(failure) or f"the handler raised {type(failure).__name__}"
        else:
            reason = describe(failure)
        raised_at = trace_fields(failure).get("location")
        with self.lock:
            retry = self._retries[batch.key] = self._retry_at(batch.key, record.offset, began)
            action = self._policy.decide(retry, failure)
            retry.records = batch.handling
            retry.error = "" if isinstance(failure, Postpone) else reason
            retry.location = location or raised_at
        if not is_request:
            self._log_failure(record, failure, location)

        if action == "retry" or batch.lost:
            return False
        if action == "stop":
            self._service.fail(failure)
            return False
        if batch.handling > 1:
            end = batch.records[batch.handling - 1].offset + 1
            with self.lock:
                self._retries[batch.key] = Retry(record.offset, isolate_below=end)
            return False
        if action == "skip":
            log.warning("%s: skipped record %s: %s", self._name, record.id, reason)
            return True
        return self._dead_letter(batch, retry, reason)

    def _log_failure(
        self, record: GroupRecord, failure: BaseException, location: str | None
    ) -> None:
        text = "%s: record %s failed on attempt %d"
        if failure.__traceback__ is not None:
            log.error(text, self._name, record.id, record.attempts, exc_info=failure)
            return
        where = f", at {location}" if location else ""
        log.error(text + ": %s%s", self._name, record.id, record.attempts, failure, where)

    def _dead_letter(self, batch: Batch, retry: Retry, reason: str) -> bool:
        record = batch.records[0]
        try:
            self._member.dead_letter(batch, retry, reason)
        except SkeinError as error:
            text = "%s: cannot dead-letter record %s; retrying: %s"
            log.error(text, self._name, record.id, error)
            if error.status == 409:
                self.buffer.stale = True
            return False
        log.warning("%s: dead-lettered record %s: %s", self._name, record.id, reason)
        return True


def _is_undecoded(record: GroupRecord) -> bool:
    return record.decode_error is not None or record.key_decode_error is not None
