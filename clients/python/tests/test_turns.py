"""Tests of how a group's member shares its slots and its buffer, also with calls that are slow."""

import asyncio
import json
import threading
import time
from itertools import combinations
from typing import Any
from unittest.mock import Mock, patch

from brokers import TIMEOUT, eventually
from case import GroupCase

from skeinmq import DeadLetter, GroupRecord, Message
from skeinmq._group.buffer import Buffer
from skeinmq._group.scheduler import Scheduler


class Batches(GroupCase):
    def test_call_gets_the_records_of_several_responses(self) -> None:
        results = self.topic + ".results"
        self.client.create_topic(results, 1)
        self.brokers.admin("PATCH", f"/groups/{self.topic}/config", {"deadLetterTopic": results})
        self.fill(1)
        calls = []

        def handler(records: list[GroupRecord]) -> None:
            values = [record.value for record in records]
            calls.append(values)
            if values == [0]:
                for value in range(1, 6):
                    self.client.produce(self.topic, value)
                    eventually(lambda n=value: add.call_count > n)  # type: ignore[misc]
            if 5 in values:
                raise DeadLetter
            self.client.transact([Message(value, topic=results) for value in values], ack=records)

        with patch.object(Buffer, "add", autospec=True, side_effect=Buffer.add) as add:
            self.join(handler, method="consume_batches", max_records=3)
            eventually(lambda: self.committed() == [6])
        self.assertEqual(calls, [[0], [1, 2, 3], [4, 5], [4], [5]])
        self.assertEqual(self.stored(6, results), list(range(6)))

    def test_failed_batch_does_not_grow(self) -> None:
        self.fill(2)
        calls = []

        def handler(records: list[GroupRecord]) -> None:
            calls.append([record.value for record in records])
            if len(calls) == 1:
                self.client.produce(self.topic, 2)
                eventually(lambda: add.call_count > 1)
                raise KeyError

        with patch.object(Buffer, "add", autospec=True, side_effect=Buffer.add) as add:
            self.join(handler, method="consume_batches")
            eventually(lambda: self.committed() == [3])
        self.assertEqual(calls, [[0, 1], [0, 1], [2]])


class Fairness(GroupCase):
    def test_backlog_leaves_space_for_a_quiet_topic(self) -> None:
        quiet = self.topic
        self.fill(1000, partitions=12)
        seen = []
        sizes = []
        share = Buffer.share

        def measure(buffer: Buffer) -> int:
            sizes.append(buffer.size())
            return share(buffer)

        def handler(record: GroupRecord) -> None:
            seen.append((record.topic, record.partition))
            self.stop.wait(2 * TIMEOUT)

        def consume() -> None:
            topics = [self.topic, quiet]
            self.client.consume(quiet, topics, handler, concurrency=13, stop=self.stop)

        limit = 3 << 20  # less than the backlog
        with (
            patch("skeinmq._group.buffer._MAX_BYTES", limit),
            patch.object(Buffer, "share", measure),
        ):
            self.in_background(consume)
            eventually(lambda: len(seen) == 12)
            self.client.produce(quiet, "order")
            eventually(lambda: (quiet, 0) in seen)
        self.assertLess(max(sizes), limit)

    def test_pause_that_exceeds_a_url_goes_in_the_body(self) -> None:
        self.topic += "x" * 150
        self.fill(1, partitions=50)
        paused: list[str] = []

        def observe(path: str, body: bytes) -> None:
            if "/poll" in path and body:
                paused[:] = json.loads(body)["pause"].split(",")

        self.join(lambda _: 1 / 0, client=self.faulty(observe), retry_delay=3600)
        eventually(lambda: len(paused) == 50)


class SlowCalls(GroupCase):
    def hang_in(self, partition: int, fails_release: int = 0) -> None:
        """Start a member whose first call in a partition lasts until self.proceed is set."""
        self.fix_member_ids()
        self.seen: list[tuple[int, int]] = []
        self.hung: list[GroupRecord] = []
        self.proceed = threading.Event()

        def handler(record: GroupRecord) -> None:
            if record.partition == partition and not self.hung:
                self.hung.append(record)
                self.proceed.wait(2 * TIMEOUT)
            self.seen.append((record.partition, record.offset))

        def fault(path: str, body: bytes) -> str | None:
            return str(fails_release) if fails_release and b'"release"' in body else None

        self.join(handler, concurrency=2, client=self.faulty(fault))
        self.addCleanup(self.proceed.set)
        eventually(lambda: self.hung)

    def neighbors(self) -> tuple[int, int]:
        """Return two partitions with the same leader, which share responses."""
        logs = self.brokers.admin("GET", f"/topics/{self.topic}")["logs"]
        pairs = combinations(range(len(logs)), 2)
        return next((a, b) for a, b in pairs if logs[a]["leader"] == logs[b]["leader"])

    def rebalance(self) -> None:
        """Take a partition away and give it back, and wait until the member has noticed."""
        with patch.object(Buffer, "drain", autospec=True, side_effect=Buffer.drain) as drain:
            member = self.reassign(0)
            eventually(lambda: drain.called)
        self.brokers.admin("POST", f"/consumer/goodbye?consumerId={member}")

    def append(self, partitions: int) -> None:
        for n in range(partitions):
            self.client.produce(self.topic, "later", partition=n)

    def assert_once_in_order(self, count: int, partitions: int) -> None:
        eventually(lambda: self.committed() == [count] * partitions)
        for n in range(partitions):
            self.assertEqual([o for p, o in self.seen if p == n], list(range(count)))

    def test_other_partitions_continue_through_a_rebalance(self) -> None:
        self.fill(3, partitions=6)
        slow, _ = self.neighbors()
        self.hang_in(slow)
        for count in (4, 5):
            self.rebalance()
            self.append(6)
            wanted = [0 if n == slow else count for n in range(6)]
            eventually(lambda wanted=wanted: self.committed() == wanted)  # type: ignore[misc]
        self.assertFalse(self.hung[0].partition_lost)
        self.proceed.set()
        self.assert_once_in_order(5, partitions=6)

    def test_next_owner_continues_after_the_slow_call(self) -> None:
        self.fill(3)
        self.hang_in(0)
        with patch.object(Buffer, "drain", autospec=True, side_effect=Buffer.drain) as drain:
            successor = self.reassign(0)
            eventually(lambda: drain.called)
        poll = f"/consumer/poll?consumerId={successor}&format=json"
        self.assertFalse(self.brokers.admin("POST", poll))
        self.proceed.set()
        responses: list[Any] = []

        def received() -> bool:
            responses.append(self.brokers.admin("POST", poll))
            return bool(responses[-1])

        eventually(received)
        self.assertEqual(responses[-1]["batches"][0]["records"][0]["offset"], 1)
        self.assertEqual(self.seen, [(0, 0)])

    def test_broker_without_release_skips_nothing(self) -> None:
        self.fill(3, partitions=4)
        self.hang_in(self.neighbors()[0], fails_release=400)
        self.rebalance()
        self.append(4)
        self.proceed.set()
        self.assert_once_in_order(4, partitions=4)

    def test_failing_release_costs_only_a_repetition(self) -> None:
        self.fill(3, partitions=4)
        slow, _ = self.neighbors()
        self.hang_in(slow, fails_release=503)
        self.rebalance()
        self.append(4)
        eventually(lambda: sum(self.committed()) == 12)
        self.assertTrue(self.hung[0].partition_lost)
        self.proceed.set()
        eventually(lambda: self.committed() == [4] * 4)
        self.assertEqual([o for p, o in self.seen if p == slow], [0, 0, 1, 2, 3])

    def test_lost_call_holds_up_only_its_partition(self) -> None:
        self.fill(3, partitions=2)
        self.hang_in(0)
        seek = {"topic": self.topic, "partition": 0, "to": "offset", "offset": 1, "force": True}
        self.brokers.admin("POST", f"/groups/{self.topic}/seek", seek)
        eventually(lambda: self.hung[0].partition_lost)
        self.append(2)
        eventually(lambda: self.committed() == [1, 4])
        self.proceed.set()
        eventually(lambda: self.committed() == [4, 4])
        self.assertEqual([o for p, o in self.seen if p == 0], [0, 1, 2, 3])


class TimeLimit(GroupCase):
    def test_thread_is_abandoned(self) -> None:
        self.fill(2)
        calls: list[GroupRecord] = []

        def handler(record: GroupRecord) -> None:
            calls.append(record)
            if len(calls) == 1:
                self.stop.wait(2 * TIMEOUT)

        with self.assertLogs("skeinmq") as logs:
            self.join(handler, handler_timeout=1)
            eventually(lambda: self.committed() == [2])
        self.assertEqual([(r.offset, r.attempts) for r in calls], [(0, 1), (0, 2), (1, 1)])
        self.assertTrue(calls[0].partition_lost)
        self.assertRaisesRegex(ValueError, "current call", self.client.transact, [], ack=calls[0])
        self.assertRegex(str(logs.output), r"1: the call timed out after 1s, at \S+ in handler")
        self.assertRegex(str(logs.output), r":0:0:\d+ succeeded on attempt 2")

    def test_task_is_canceled_and_the_attempt_counts(self) -> None:
        self.fill(1)
        canceled = []

        async def handler(records: list[GroupRecord]) -> None:
            try:
                await asyncio.sleep(2 * TIMEOUT)
            finally:
                canceled.append(records[0].attempts)

        consume = self.connect_async().consume_batches(
            self.topic,
            self.topic,
            handler,
            handler_timeout=0.1,
            max_attempts=2,
            on_exhausted="stop",
        )
        with self.assertLogs("skeinmq") as logs, self.assertRaisesRegex(TimeoutError, "0.1s"):
            asyncio.run(consume)
        self.assertEqual((canceled, self.committed()), ([1, 2], [0]))
        self.assertRegex(str(logs.output), r"test_turns.py:\d+ in handler")

    def test_hung_calls_end_the_consumer(self) -> None:
        self.fill(1)
        proceed = threading.Event()
        self.addCleanup(proceed.set)

        def handler(record: GroupRecord) -> None:
            proceed.wait(2 * TIMEOUT)

        with (
            patch.multiple("skeinmq._service", _MAX_HUNG=2, _HUNG_SECONDS=0),
            self.assertRaisesRegex(RuntimeError, "2 handlers still run"),
        ):
            self.client.consume(
                self.topic, self.topic, handler, handler_timeout=0.2, retry_delay=0, stop=self.stop
            )
        self.assertEqual(self.committed(), [0])


class BlockedProcess(GroupCase):
    def test_expired_session_counts_as_an_attempt(self) -> None:
        self.fill(3)
        attempts = []
        jumped = 0.0
        clock = Mock(wraps=time, monotonic=lambda: time.monotonic() + jumped)
        schedulers = []
        tick = Scheduler.tick

        def capture(scheduler: Scheduler, now: float) -> None:
            schedulers.append(scheduler)
            tick(scheduler, now)

        def handler(record: GroupRecord) -> None:
            """Have the effects of holding the GIL: time jumps, and the session ends."""
            nonlocal jumped
            if record.value != 1:
                return
            attempts.append(record.attempts)
            schedulers.clear()
            eventually(lambda: len(schedulers) > 1)
            member = self.brokers.admin("GET", f"/groups/{self.topic}")["partitions"][0]["owner"]
            goodbye = f"/v1/consumer/goodbye?consumerId={member}"
            with schedulers[0].lock:  # no other thread sees one effect without the other
                self.brokers.send("POST", goodbye, b"", {"Authorization": f"Bearer {self.token}"})
                jumped += 14
            eventually(lambda: record.partition_lost)

        with (
            patch("skeinmq._service.time", clock),
            patch("skeinmq._group.scheduler.time", clock),
            patch("skeinmq._group.consumer.time", clock),
            patch.object(Scheduler, "tick", capture),
            self.assertLogs("skeinmq") as logs,
        ):
            self.join(handler, max_attempts=2, on_exhausted="skip")
            eventually(lambda: self.committed() == [3])
        self.assertEqual(attempts, [1, 2])
        self.assertRegex(str(logs.output), r"held the GIL.* Running: \S+:0:1:")
        self.assertRegex(str(logs.output), r"skipped record \S+:0:1:.*blocked the process")
