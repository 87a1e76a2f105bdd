"""The base class of the tests that need brokers."""

import asyncio
import threading
import unittest
from collections.abc import Callable
from itertools import islice
from typing import Any

import pytest
from brokers import TIMEOUT, Brokers
from faults import Fault, Proxy, scripted

from skeinmq import AsyncClient, Client


class BrokerCase(unittest.TestCase):
    """Each test has a client, and a topic of its own with one partition."""

    @pytest.fixture(autouse=True)
    def _use_brokers(self, brokers: Brokers, token: str) -> None:
        self.brokers = brokers
        self.token = token

    def setUp(self) -> None:
        self.client = self.connect()
        self.topic = f"{type(self).__name__}.{self._testMethodName}"
        self.client.create_topic(self.topic, 1)
        self.stop = threading.Event()

    def connect(self, url: str | list[str] = "", timeout: float = 30) -> Client:
        url = url or self.brokers.urls
        client = Client(url, token=lambda: self.token + "\n", tls=self.brokers.ca, timeout=timeout)
        self.addCleanup(client.close)
        return client

    def connect_async(self, url: str | list[str] = "", timeout: float = 30) -> AsyncClient:
        url = url or self.brokers.urls
        client = AsyncClient(url, token=self.token, tls=self.brokers.ca, timeout=timeout)
        self.addCleanup(lambda: asyncio.run(client.aclose()))
        return client

    def proxy(self, fault: Fault | str) -> str:
        """Return the URL of a proxy that applies a fault, or a script of them."""
        proxy = Proxy(self.brokers, scripted(fault) if isinstance(fault, str) else fault)
        threading.Thread(target=proxy.serve_forever, args=(0.05,)).start()
        self.addCleanup(proxy.server_close)
        self.addCleanup(proxy.shutdown)
        return f"http://127.0.0.1:{proxy.server_port}"

    def faulty(self, fault: Fault | str, timeout: float = 30) -> Client:
        return self.connect(self.proxy(fault), timeout)

    def in_background(self, function: Callable[..., object], *args: object) -> threading.Thread:
        """Start a function that returns once self.stop is set."""
        thread = threading.Thread(target=function, args=args, daemon=True)
        thread.start()
        self.addCleanup(thread.join, TIMEOUT)
        self.addCleanup(self.stop.set)
        return thread

    def stored(self, count: int, topic: str = "") -> list[Any]:
        """Return the values of a partition, which has at least count."""
        values = [r.value for r in islice(self.client.follow(topic or self.topic, 0), count)]
        return values + [r.value for r in self.client.read(topic or self.topic, 0, count).records]
