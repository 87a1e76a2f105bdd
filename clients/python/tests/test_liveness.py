"""Dead connections, dead and slow brokers, and token functions that fail."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

from brokers import TIMEOUT
from case import BrokerCase

from skeinmq import Client


class Silence(BrokerCase):
    def setUp(self) -> None:
        super().setUp()
        for patcher in (
            patch("skeinmq._cluster.ATTEMPT_TIMEOUT", 3600),  # so no timeout can save a call
            patch("skeinmq._sharing.ATTEMPT_TIMEOUT", 3600),
            patch("random.choice", lambda addresses: addresses[0]),
        ):
            patcher.start()
            self.addCleanup(patcher.stop)

    def test_one_dead_connection_condemns_the_idle_ones(self) -> None:
        together = threading.Barrier(6, timeout=TIMEOUT)
        dead = set()
        swallowed = []

        def fault(path: str, body: bytes) -> str | None:
            connection = threading.current_thread()
            if connection in dead:
                swallowed.append(path)
                return "silence"
            if "/records" in path:
                dead.add(connection)
                together.wait()
            return None

        client = self.faulty(fault)
        with ThreadPoolExecutor(6) as pool:
            list(pool.map(lambda _: client.read(self.topic, 0), range(6)))
        self.assertEqual(client.produce(self.topic, 1).offset, 0)
        self.assertEqual(len(swallowed), 1)

    def test_frozen_broker_is_left(self) -> None:
        client = self.connect([self.proxy(lambda *_: "silence"), self.proxy("pass")])
        self.assertEqual(client.produce(self.topic, 1).offset, 0)

    def test_slow_broker_is_kept(self) -> None:
        writes = []

        def slow(path: str, body: bytes) -> None:
            if "/messages" in path:
                writes.append(body)
                time.sleep(5)

        client = self.connect([self.proxy(slow), self.brokers.closed_url])
        self.assertEqual([client.produce(self.topic, n).offset for n in range(2)], [0, 1])
        self.assertEqual(len(writes), 2)


class Credentials(BrokerCase):
    def connect_after(self, fault: Callable[[], object]) -> Client:
        faults = [fault]

        def token() -> str:
            if faults:
                faults.pop()()
            return self.token

        client = Client(self.brokers.urls, token=token, tls=self.brokers.ca, timeout=2)
        self.addCleanup(client.close)
        return client

    def check_loops(self, fault: Callable[[], object]) -> None:
        self.client.produce(self.topic, 1)
        for method in (Client.work, Client.consume):
            self.stop.clear()
            client = self.connect_after(fault)
            name = self.topic + method.__name__
            with self.assertLogs("skeinmq") as logs:
                method(client, name, self.topic, lambda _: self.stop.set(), stop=self.stop)
            self.assertIn("the token function failed", str(logs.output))

    def test_failure_ends_no_loop(self) -> None:
        def fail() -> None:
            raise ConnectionError("the vault is down")

        self.check_loops(fail)
        self.assertEqual(next(self.connect_after(fail).follow(self.topic, 0)).value, 1)
        self.assertRaises(ConnectionError, self.connect_after(fail).produce, self.topic, 2)

    def test_hanging_call_stops_no_loop(self) -> None:
        self.check_loops(self.stop.wait)
