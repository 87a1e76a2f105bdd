"""Tests of consumer groups."""

import asyncio
import os
import pickle
import signal
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import aclosing, contextmanager, suppress
from itertools import combinations, islice
from typing import Any
from unittest.mock import patch

from brokers import TIMEOUT, eventually
from case import GroupCase, Handler

from skeinmq import DeadLetter, GroupRecord, Message, NotWritten, Postpone, SkeinError, Skip
from skeinmq._group.member import Member, Poll


class Handlers(GroupCase):
    def consume(
        self, handler: Handler, method: str = "consume", url: str = "", **options: object
    ) -> None:
        options = {"stop": self.stop, "retry_delay": 0, **options}
        getattr(self.connect(url), method)(self.topic, self.topic, handler, **options)

    def test_clean_stop_repeats_nothing(self) -> None:
        self.fill(2500, partitions=3)
        seen: list[GroupRecord] = []

        def handler(record: GroupRecord) -> None:
            seen.append(record)
            if len(seen) in (1234, 7500):
                self.stop.set()

        self.consume(handler)
        self.assertEqual(sum(self.committed()), 1234)
        self.stop.clear()
        self.consume(handler, concurrency=3)
        for n in range(3):
            self.assertEqual([r.value for r in seen if r.partition == n], list(range(2500)))
        self.assertEqual(self.committed(), [2500] * 3)
        self.assertEqual(pickle.loads(pickle.dumps(seen[0])).id, seen[0].id)

    def test_failing_record_holds_back_only_its_partition(self) -> None:
        self.fill(3000, partitions=2)
        done: list[list[int]] = [[], []]

        def handler(record: GroupRecord) -> None:
            is_blocked = len(done[1]) < 3000 or record.attempts < 8
            if (record.partition, record.value) == (0, 1) and is_blocked:
                raise KeyError("down")
            done[record.partition].append(record.value)
            if len(done[0]) == 3000:
                self.stop.set()

        with self.assertLogs("skeinmq") as logs:
            self.consume(handler)
        self.assertEqual(done, [list(range(3000))] * 2)
        self.assertRegex(str(logs.output), r":0:1:\d+ failed on attempt 7")

    def test_skips_and_dead_letters(self) -> None:
        letters = self.topic + ".dead"
        self.client.create_topic(letters, 1)
        self.brokers.admin("PATCH", f"/groups/{self.topic}/config", {"deadLetterTopic": letters})
        self.fill(4)
        failures = [Skip(), DeadLetter("corrupt"), Postpone(0), KeyError("a"), KeyError("b")]
        seen = []

        def handler(record: GroupRecord) -> None:
            seen.append((record.value, record.attempts))
            if failures:
                raise failures.pop(0)
            self.stop.set()

        self.consume(handler, max_attempts=2)
        self.assertEqual(seen, [(0, 1), (1, 1), (2, 1), (2, 1), (2, 2), (3, 1)])
        self.assertCountEqual(self.stored(2, letters), [1, 2])

    def test_exhausted_record_can_stop_the_consumer(self) -> None:
        self.fill(3)
        with self.assertRaises(ZeroDivisionError):
            self.consume(lambda r: 1 / (r.value - 1), max_attempts=2, on_exhausted="stop")
        self.assertEqual(self.committed(), [1])

    def test_only_the_culprit_of_a_batch_is_skipped(self) -> None:
        self.fill(6)
        calls = []

        def handler(records: list[GroupRecord]) -> None:
            calls.append([record.value for record in records])
            if 1 in calls[-1]:
                raise KeyError()
            if 5 in calls[-1]:
                self.stop.set()

        self.consume(handler, "consume_batches", max_records=3, max_attempts=2, on_exhausted="skip")
        self.assertEqual(calls, [[0, 1, 2], [0, 1, 2], [0], [1], [1], [2], [3, 4, 5]])

    def test_transactions_write_each_result_once(self) -> None:
        results = self.topic + ".results"
        self.client.create_topic(results, 1)
        self.fill(12)
        clients = {2: self.faulty("400"), 4: self.faulty("drop,400"), 6: self.faulty("drop,pass")}

        def handler(records: list[GroupRecord]) -> None:
            first = records[0].value
            outputs = [Message(record.value, topic=results) for record in records]
            with suppress(SkeinError):
                clients.pop(first, self.client).transact(outputs, ack=records)
            if first == 8:
                raise KeyError("after the transaction")
            if first == 10:
                self.stop.set()

        self.consume(handler, "consume_batches", max_records=2)
        self.assertEqual(self.stored(12, results), list(range(12)))
        self.assertEqual(self.committed(), [12])

    def test_later_transaction_does_not_commit_a_failed_one(self) -> None:
        results = self.topic + ".results"
        self.client.create_topic(results, 1)
        self.fill(3)
        clients = {1: self.faulty("400")}

        def handler(records: list[GroupRecord]) -> None:
            for record in records:
                client = clients.pop(record.value, self.client)
                with suppress(SkeinError):
                    client.transact([Message(record.value, topic=results)], ack=record)
            self.stop.set()

        self.consume(handler, "consume_batches")
        values = [record.value for record in islice(self.client.follow(results, 0), 2)]
        self.assertEqual(values, [0, 1])
        self.assertEqual(self.stored(3, results), [0, 1, 2])

    def test_lost_responses_skip_nothing(self) -> None:
        self.fill(3000)
        seen = []

        def handler(record: GroupRecord) -> None:
            seen.append(record.value)
            if record.value == 2999:
                self.stop.set()

        self.consume(handler, url=self.proxy("pass,drop,pass,gateway," * 20 + "pass"))
        self.assertEqual(seen, list(range(3000)))

    def test_hooks_get_what_the_handler_gets(self) -> None:
        self.fill(2)
        events: list[object] = []

        @contextmanager
        def hook(argument: GroupRecord | list[GroupRecord]) -> Iterator[None]:
            events.append(len(argument) if isinstance(argument, list) else argument.value)
            try:
                yield
            except KeyError:
                raise Skip from None
            self.stop.set()

        self.consume(lambda record: {1: "one"}[record.value], hooks=[hook])
        self.stop.clear()
        self.fill(3)
        self.consume(len, "consume_batches", hooks=[hook])
        self.assertEqual((events, self.committed()), ([0, 1, 3], [5]))

    def test_signal_finishes_the_running_record(self) -> None:
        self.fill(3)

        def handler(record: GroupRecord) -> None:
            os.kill(os.getpid(), signal.SIGTERM)
            eventually(lambda: "finishing the running records" in str(logs.output))

        with self.assertLogs("skeinmq") as logs:
            self.consume(handler, stop=None)
        self.assertEqual(self.committed(), [1])

    def test_stop_timeout_leaves_the_record(self) -> None:
        self.fill(3)

        def handler(record: GroupRecord) -> None:
            if record.value == 1:
                self.stop.set()
                eventually(lambda: record.partition_lost)

        self.consume(handler, stop_timeout=0.1)
        self.assertEqual(self.committed(), [1])

    def test_invalid_arguments(self) -> None:
        invalid: dict[str, Any] = {
            "from_": "start",
            "concurrency": 0,
            "max_attempts": 0,
            "on_exhausted": "drop",
            "session_timeout": 1,
            "retry_delay": -1,
            "max_records": 0,
            "max_wait": -1,
            "handler_timeout": 0,
        }
        mistakes: dict[str, Any] = {"concurrency": 2.0, "max_attempts": "3", "on_exhausted": "skip"}
        for name, value in [*invalid.items(), *mistakes.items()]:
            with self.assertRaisesRegex(ValueError, name):
                self.consume(print, "consume_batches", **{name: value})
        self.topic = "secret"
        with self.assertLogs("skeinmq", "ERROR"), self.assertRaisesRegex(NotWritten, "403"):
            self.consume(print)


class AsyncHandlers(Handlers):
    def consume(
        self, handler: Handler, method: str = "consume", url: str = "", **options: object
    ) -> None:
        async def handle(argument: object) -> None:
            await asyncio.sleep(0)
            handler(argument)

        options = {"stop": self.stop, "retry_delay": 0, **options}
        consume = getattr(self.connect_async(url), method)
        asyncio.run(consume(self.topic, self.topic, handle, **options))

    def test_cancellation_skips_nothing(self) -> None:
        self.fill(3)

        async def main() -> None:
            async def handle(record: GroupRecord) -> None:
                if record.value == 1:
                    for task in asyncio.all_tasks():  # as asyncio.run does when it ends
                        task.cancel()
                    await asyncio.sleep(TIMEOUT)

            def decorated(record: GroupRecord) -> object:
                return handle(record)

            client = self.connect_async()
            await client.consume(
                self.topic, self.topic, decorated, max_attempts=1, on_exhausted="skip"
            )

        self.assertRaises(asyncio.CancelledError, asyncio.run, main())
        eventually(lambda: self.committed() == [1])


class Members(GroupCase):
    def test_generator_is_rejected(self) -> None:
        def generator(record: GroupRecord) -> Iterator[None]:
            yield

        async def async_generator(record: GroupRecord) -> AsyncIterator[None]:
            yield

        self.stop.set()
        for handler in (generator, async_generator):
            with self.assertRaisesRegex(TypeError, "generator"):
                self.client.consume(self.topic, self.topic, handler, stop=self.stop)

    def test_partitions_of_all_brokers_run_at_once(self) -> None:
        self.fill(3000, partitions=6)
        running = set()

        def handler(record: GroupRecord) -> None:
            running.add(record.partition)
            self.stop.wait()

        self.join(handler, concurrency=6)
        eventually(lambda: len(running) == 6)

    def test_busy_member_hands_over_its_other_partitions(self) -> None:
        self.fill(100, partitions=4)
        seen = []
        proceed = threading.Event()

        def slow(record: GroupRecord) -> None:
            seen.append(record)
            proceed.wait(TIMEOUT * 2)

        self.join(slow)
        eventually(lambda: seen)
        self.join(seen.append)
        eventually(lambda: len(seen) > 100)
        proceed.set()
        eventually(lambda: self.committed() == [100] * 4)
        for n in range(4):
            self.assertEqual([r.value for r in seen if r.partition == n], list(range(100)))

    def test_busy_member_hands_over_a_late_response(self) -> None:
        self.fix_member_ids()
        self.topic += ".wide"
        self.client.create_topic(self.topic, 4)
        partitions = self.brokers.admin("GET", f"/topics/{self.topic}")["logs"]
        leaders = [partition["leader"] for partition in partitions]
        # Partitions with the same leader share a response.
        busy, moved = next((a, b) for a, b in combinations(range(4), 2) if leaders[a] == leaders[b])
        self.client.produce(self.topic, "running", partition=busy)
        seen = []
        successors: list[str] = []
        proceed = threading.Event()
        poll = Member.poll

        def slow(record: GroupRecord) -> None:
            seen.append(record.value)
            proceed.wait(TIMEOUT * 2)

        def late_poll(member: Member, ahead: list[str], *args: Any) -> Poll:  # noqa: ANN401
            if successors or not ahead:
                return poll(member, ahead, *args)
            eventually(lambda: seen)
            self.client.produce(self.topic, "moved", partition=moved)
            self.client.produce(self.topic, "next", partition=busy)
            response = poll(member, ahead, *args)
            successors.append(self.reassign(moved))
            eventually(lambda: member.heartbeat() != response.assignment)
            response.assignment = member.heartbeat()
            return response

        with patch.object(Member, "poll", late_poll):
            self.join(slow)
            self.addCleanup(proceed.set)
            eventually(lambda: successors)
        query = f"consumerId={successors[0]}"
        eventually(lambda: self.brokers.admin("POST", f"/consumer/poll?{query}"))
        self.brokers.admin("POST", f"/consumer/goodbye?{query}")
        proceed.set()
        eventually(lambda: sum(self.committed()) == 3)
        self.assertCountEqual(seen, ["running", "next", "moved"])

    def test_seek_passes_a_failing_record(self) -> None:
        self.fill(5)
        seen = []

        def handler(record: GroupRecord) -> None:
            seen.append(record.value)
            if record.value == 1:
                raise Postpone(3600)

        self.join(handler)
        eventually(lambda: 1 in seen)
        seek = {"topic": self.topic, "partition": 0, "to": "offset", "offset": 3, "force": True}
        self.brokers.admin("POST", f"/groups/{self.topic}/seek", seek)
        eventually(lambda: self.committed() == [5])
        self.assertEqual(seen, [0, 1, 3, 4])

    def test_redelivered_record_moves_no_position(self) -> None:
        self.fill(3)
        seen: list[int] = []
        self.join(lambda record: seen.append(record.value))
        eventually(lambda: len(seen) == 3 and self.committed() == [3])
        record = {"topic": self.topic, "partition": 0, "offset": 0}
        self.brokers.admin("POST", f"/groups/{self.topic}/redeliver", record)
        eventually(lambda: len(seen) > 3)
        self.client.produce(self.topic, 3)
        eventually(lambda: self.committed() == [4])
        self.assertEqual(seen, [0, 1, 2, 0, 3])

    def test_backlog_stays_at_the_broker(self) -> None:
        self.fill(20_000)
        polls = []
        client = self.faulty(lambda path, _: polls.append(path) if "/poll" in path else None)
        with patch("skeinmq._group.member.GroupRecord", wraps=GroupRecord) as decoded:
            self.join(lambda _: self.stop.wait(), client=client)
            eventually(lambda: len(polls) > 12)
        self.assertIn(decoded.call_count, range(1, 4000))


class Iterators(GroupCase):
    def test_break_repeats_the_current_record_and_stop_does_not(self) -> None:
        self.fill(6)
        seen = []
        for record in self.client.records(self.topic, self.topic):
            if record.value == 2:
                break
        self.assertRaisesRegex(ValueError, "current call", self.client.transact, [], ack=record)
        for record in self.client.records(self.topic, self.topic, stop=self.stop):
            seen.append(record.value)
            if record.value == 4:
                self.stop.set()
        self.assertEqual((seen, self.committed()), ([2, 3, 4], [5]))

    def test_async(self) -> None:
        self.fill(6)

        async def main() -> None:
            async with aclosing(self.connect_async().records(self.topic, self.topic)) as records:
                async for record in records:
                    if record.value == 2:
                        break

        asyncio.run(main())
        self.assertEqual(self.committed(), [2])

    def test_errors_reach_the_loop(self) -> None:
        self.assertRaisesRegex(NotWritten, "403", list, self.client.records(self.topic, "secret"))
