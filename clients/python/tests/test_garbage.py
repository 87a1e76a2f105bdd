"""The connections of ended threads do not pile up."""

import asyncio
import gc
import os
import sqlite3
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import ExitStack
from itertools import product
from unittest.mock import Mock, call, patch

from brokers import eventually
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
        with (
            patch("skeinmq._garbage._count_open_files", return_value=10) as count,
            patch("skeinmq._garbage.time") as clock,
            patch("skeinmq._garbage.gc.collect") as collect,
        ):
            clock.monotonic.return_value = 0
            clock.thread_time.side_effect = range(200)
            collector = Collector(concurrency=1)
            for files in ([10] * 5 + [30] * 5) * 10:
                count.return_value = files
                collector.check()
        self.assertEqual(collect.call_args_list.count(call()), 1)

    def count_full_collections(self, handler: Callable[[object], None]) -> int:
        with patch("skeinmq._garbage.gc.collect", wraps=gc.collect) as collect:
            self.client.work(self.topic, self.topic, handler, stop=self.stop)
        return collect.call_args_list.count(call())

    def test_short_jobs_need_few_full_collections(self) -> None:
        self.assertLessEqual(self.count_full_collections(self.connect_thread), CALLS // 16)
        self.assertLess(self.peak, CALLS // 3)

    def test_old_connections_do_not_exhaust_a_pool(self) -> None:
        pool_size = 15  # the default of SQLAlchemy
        young: list[None] = []
        old: list[None] = []

        def collect(generation: int = 2) -> None:
            young.clear()
            if generation == 2:
                old.clear()

        with (
            patch("skeinmq._garbage._count_open_files", lambda: len(young + old)),
            patch("skeinmq._garbage.gc.collect", collect),
        ):
            for concurrency, leaked in product((1, 4, 8), (young, old)):
                collect()
                collector = Collector(concurrency)
                for _ in range(CALLS):
                    collector.check()
                    leaked.append(None)
                    self.assertLessEqual(len(leaked) + concurrency, pool_size)
                    self.assertLessEqual(len(leaked), 3 * concurrency)

    def keep_connections(self, count: int) -> Callable[[object], None]:
        """Return a handler whose first calls each open a lasting connection."""
        jobs: list[Connection | None] = []

        def handle(_: object) -> None:
            jobs.append(Connection() if len(jobs) < count else None)
            if len(jobs) >= CALLS:
                self.stop.set()

        return handle

    def test_two_lasting_connections_are_no_garbage(self) -> None:
        self.assertEqual(self.count_full_collections(self.keep_connections(2)), 0)

    def test_nothing_is_collected_before_a_thread_has_ended(self) -> None:
        with (
            patch("skeinmq._garbage._count_open_files", side_effect=range(0, 1000, 100)),
            patch("skeinmq._garbage.gc.collect") as collect,
            ExitStack() as threads,
        ):
            collector = Collector(concurrency=2)
            for _ in range(2):
                threads.enter_context(collector.around_thread())
        collect.assert_not_called()

    def test_a_thread_closes_its_own_connections_of_django(self) -> None:
        closed: list[None] = []
        own = Mock(allow_thread_sharing=False, close=lambda: closed.append(None))
        own.connection = object()
        shared = Mock(allow_thread_sharing=True, connection=object())
        database = Mock()
        database.connections.all.return_value = [shared, own]
        with patch.dict(sys.modules, {"django.db": database}):
            self.client.work(self.topic, self.topic, self.keep_connections(0), stop=self.stop)
            eventually(lambda: len(closed) >= CALLS)
        shared.close.assert_not_called()

    def test_a_connection_stays_open_while_the_program_has_its_cursor(self) -> None:
        own = Mock(allow_thread_sharing=False, vendor="sqlite")
        own.connection = sqlite3.connect(":memory:")
        database = Mock()
        database.connections.all.return_value = [own]
        collector = Collector(concurrency=1)
        with patch.dict(sys.modules, {"django.db": database}):
            with collector.around_thread():
                cursor = own.connection.cursor()
            own.close.assert_not_called()
            with collector.around_thread():
                del cursor
            own.close.assert_called_once()
        own.connection.close()

    def test_many_threads_count_seldom_and_stay_bounded(self) -> None:
        concurrency = 48
        leaked: list[int] = []
        with (
            patch("skeinmq._garbage._count_open_files", side_effect=leaked.__len__) as count,
            patch("skeinmq._garbage.gc.collect", side_effect=lambda *_: leaked.clear()),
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

    def test_a_threshold_of_zero_keeps_connections_bounded(self) -> None:
        gc.set_threshold(0)
        self.client.work(self.topic, self.topic, self.connect_thread, stop=self.stop)
        self.assertLess(self.peak, CALLS // 3)
