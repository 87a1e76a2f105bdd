"""Tests of timestamps, and of groups that start at a time."""

import time
from datetime import UTC, datetime, timedelta, timezone
from functools import partial

from brokers import eventually
from case import GroupCase

from skeinmq import GroupRecord, Message

MOMENT = datetime(2020, 1, 2, 3, 4, 5, 6000, tzinfo=timezone(timedelta(hours=2)))
MILLISECONDS = 1577927045006


class Times(GroupCase):
    def test_timestamp_is_stored(self) -> None:
        self.client.produce(self.topic, 0, timestamp=MOMENT)
        self.client.produce_batch(self.topic, [Message(1, timestamp=MILLISECONDS)])
        self.client.transact([Message(2, topic=self.topic, timestamp=MOMENT)])
        self.stored(3)
        records = self.client.read(self.topic, 0).records
        self.assertEqual([record.timestamp for record in records], [MILLISECONDS] * 3)

    def test_ambiguous_times_are_rejected(self) -> None:
        produce = partial(self.client.produce, self.topic, 0)
        naive = datetime(2020, 1, 2)
        self.assertRaisesRegex(ValueError, "time zone", produce, timestamp=naive)
        self.assertRaisesRegex(TypeError, "milliseconds", produce, timestamp=time.time())
        with self.assertRaisesRegex(ValueError, "from_ needs a time zone"):
            self.client.records(self.topic, self.topic, from_=naive)

    def between_writes(self) -> datetime:
        at = datetime.now(UTC) + timedelta(milliseconds=2)
        eventually(lambda: datetime.now(UTC) > at)
        return at

    def first_values(self, count: int, start: datetime) -> list[object]:
        values = []
        self.stop.clear()
        for record in self.client.records(self.topic, self.topic, from_=start, stop=self.stop):
            values.append(record.value)
            if len(values) == count:
                self.stop.set()
        return values

    def test_start_time_applies_only_to_a_new_group(self) -> None:
        self.fill(2, partitions=2)
        start = self.between_writes()
        self.client.produce_batch(self.topic, map(Message, "abc"), partition=1)
        self.assertEqual(self.first_values(1, start), ["a"])
        self.assertEqual(self.first_values(1, MOMENT), ["b"])
        self.assertEqual(self.first_values(1, self.between_writes()), ["c"])

    def test_start_time_does_not_apply_to_an_added_partition(self) -> None:
        self.fill(1)
        self.assertEqual(self.first_values(1, MOMENT), [0])
        self.client.declare_topic(self.topic, 2)
        self.client.produce(self.topic, "unread", partition=1)
        start = self.between_writes()
        self.client.produce(self.topic, "later", partition=1)
        self.assertEqual(self.first_values(1, start), ["unread"])

    def test_start_time_applies_to_a_topic_that_is_new_to_a_live_group(self) -> None:
        first = self.topic
        self.fill(1)
        self.join(print)
        eventually(lambda: self.committed() == [1])
        self.fill(2, partitions=2)
        start = self.between_writes()
        self.client.produce(self.topic, "new", partition=0)
        seen: list[GroupRecord] = []
        consume = partial(self.client.consume, from_=start, stop=self.stop)
        self.in_background(consume, first, [self.topic, self.topic + ".missing"], seen.append)
        eventually(lambda: seen)
        self.assertEqual([record.value for record in seen], ["new"])
