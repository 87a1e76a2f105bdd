"""The base classes of the tests that need brokers."""

import asyncio
import threading
import unittest
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any
from unittest.mock import patch

import pytest
from brokers import TIMEOUT, Brokers
from faults import Fault, Proxy, scripted

from skeinmq import AsyncClient, Client, Message
from skeinmq._group.member import Member

Handler = Callable[[Any], object]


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
        client = Client(url, token=lambda: self.token + "\n", tls=self._ca(url), timeout=timeout)
        self.addCleanup(client.close)
        return client

    def connect_async(self, url: str | list[str] = "", timeout: float = 30) -> AsyncClient:
        url = url or self.brokers.urls
        client = AsyncClient(url, token=self.token, tls=self._ca(url), timeout=timeout)
        self.addCleanup(lambda: asyncio.run(client.aclose()))
        return client

    def _ca(self, url: str | list[str]) -> str | None:
        """Proxies speak plain HTTP, for which a client with credentials takes no CA."""
        return self.brokers.ca if "https://" in str(url) else None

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


class GroupCase(BrokerCase):
    def fill(self, count: int, partitions: int = 1) -> None:
        if partitions > 1:
            self.topic += ".wide"
            self.client.create_topic(self.topic, partitions)
        for n in range(partitions):
            self.client.produce_batch(self.topic, map(Message, range(count)), partition=n)

    def committed(self) -> list[int]:
        partitions = self.brokers.group_partitions(self.topic)
        return [partition.get("committed") or 0 for partition in partitions]

    def join(
        self,
        handler: Handler,
        concurrency: int = 1,
        client: Client | None = None,
        method: str = "consume",
        **options: object,
    ) -> None:
        consume = getattr(client or self.client, method)
        options = {"concurrency": concurrency, "stop": self.stop, **options}
        self.in_background(partial(consume, **options), self.topic, self.topic, handler)

    def fix_member_ids(self) -> None:
        """Give later members the same ids in each run. reassign fails with 1 in 100 random ones."""
        numbers = iter(range(100))
        initialize = Member.__init__

        def initialize_with_id(member: Member, *args: Any, **options: Any) -> None:  # noqa: ANN401
            initialize(member, *args, **options)
            member._id = f"{self.topic}.member-{next(numbers)}"

        patcher = patch.object(Member, "__init__", initialize_with_id)
        patcher.start()
        self.addCleanup(patcher.stop)

    def reassign(self, partition: int) -> str:
        """Register a member that is assigned the partition, and return its id."""
        query = f"group={self.topic}&topic={self.topic}&idleTimeout=2m"
        for n in range(100):  # the assignment depends on the ids
            member = f"{self.topic}.{n}"
            self.brokers.admin("POST", f"/consumer/register?consumerId={member}&{query}")
            group = self.brokers.admin("GET", f"/groups/{self.topic}")
            if group["partitions"][partition].get("owner") == member:
                return member
            self.brokers.admin("POST", f"/consumer/goodbye?consumerId={member}")
        self.fail("no member was assigned the partition")
