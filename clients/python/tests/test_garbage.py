"""The connections of ended threads do not pile up."""

import asyncio
import gc
import os
import threading
import weakref
from unittest.mock import patch

from case import BrokerCase

from skeinmq import Message, Skip
from skeinmq._garbage import Collector

CALLS = 150


class Connection:
    """Refers to itself, as Django's does."""

    def __init__(self) -> None:
        self.cycle = self
        self.closer = weakref.finalize(self, os.close, os.open(os.devnull, os.O_RDONLY))


class Garbage(BrokerCase):
    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(gc.set_threshold, *gc.get_threshold())
        gc.set_threshold(10**9)  # a large application rarely has a full collection
        self.local = threading.local()
        self.connections: list[weakref.ref[Connection]] = []
        self.peak = 0
        self.client.produce_batch(self.topic, map(Message, range(CALLS)))

    def connect_thread(self, _: object) -> None:
        self.local.connection = Connection()
        self.connections.append(weakref.ref(self.local.connection))
        self.peak = max(self.peak, sum(ref() is not None for ref in self.connections))
        if len(self.connections) >= CALLS:
            self.stop.set()

    def test_threads_of_an_async_worker(self) -> None:
        client = self.connect_async()
        asyncio.run(
            client.work(self.topic, self.topic, self.connect_thread, concurrency=4, stop=self.stop)
        )
        self.assertLess(self.peak, CALLS // 3)

    def test_threads_of_a_failing_consumer(self) -> None:
        def fail(record: object) -> None:
            self.connect_thread(record)
            raise Skip("corrupt")

        self.client.consume(self.topic, self.topic, fail, stop=self.stop)
        self.assertLess(self.peak, CALLS // 3)

    def test_fluctuating_files_are_collected_once(self) -> None:
        counts = [10, 10, 20, 20, *[10, 20] * 50]
        with (
            patch("skeinmq._garbage._count_open_files", side_effect=counts),
            patch("skeinmq._garbage.time") as clock,
            patch("skeinmq._garbage.gc") as garbage,
        ):
            clock.monotonic.return_value = 0
            clock.thread_time.side_effect = range(len(counts))
            collector = Collector(concurrency=4)
            for _ in range(100):
                collector.check()
        self.assertEqual(garbage.collect.call_count, 1)

    def test_many_threads_count_seldom_and_stay_bounded(self) -> None:
        concurrency = 48
        leaked: list[int] = []
        with (
            patch("skeinmq._garbage._count_open_files", side_effect=leaked.__len__) as count,
            patch("skeinmq._garbage.gc.collect", side_effect=leaked.clear),
        ):
            collector = Collector(concurrency)
            for thread in range(1000):
                collector.check()
                leaked.append(thread)
                self.peak = max(self.peak, len(leaked))
        self.assertLessEqual(self.peak, concurrency)
        self.assertLess(count.call_count, 200)

    def test_disabled_collection_stays_disabled(self) -> None:
        gc.disable()
        self.addCleanup(gc.enable)
        self.client.work(self.topic, self.topic, self.connect_thread, stop=self.stop)
        self.assertEqual(self.peak, CALLS)
