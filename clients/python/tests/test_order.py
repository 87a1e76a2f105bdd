"""One client stores the records of a key in call order."""

import asyncio
import random
import threading
from collections.abc import Awaitable
from time import monotonic
from unittest.mock import Mock

from case import BrokerCase

from skeinmq import Client, Message, NotWritten
from skeinmq._sharing import Sharer


class CallOrder(BrokerCase):
    def check_order(self, url: str) -> None:
        client = self.connect_async(url, timeout=120)

        def produce(n: int) -> Awaitable[object]:
            key = str(n % 5)
            if n % 41 == 0:
                return client.produce_batch(self.topic, [Message(n, key=key), Message(-1, key="0")])
            padding = "x" * 40_000 if n % 53 == 0 else ""  # too large to share a request
            spelling = key if n % 2 else key.encode()
            return client.produce(self.topic, n, key=spelling, headers={"padding": padding})

        async def main() -> None:
            await asyncio.gather(*map(produce, range(200)))

        asyncio.run(main())
        values = [n for n in self.stored(205) if n >= 0]
        for key in range(5):
            self.assertEqual([n for n in values if n % 5 == key], list(range(key, 200, 5)))

    def test_shared_requests(self) -> None:
        self.check_order("")

    def test_retries(self) -> None:
        steps = random.Random(1).choices(["pass", "pass", "drop", "503", "gateway"], k=16)
        self.check_order(self.proxy(",".join([*steps, "pass"])))

    def test_broker_without_ordered_writes(self) -> None:
        self.check_order(self.proxy(lambda path, _: "400" if "ordered=" in path else None))

    def test_only_an_unresolved_call_holds_back_its_key(self) -> None:
        healed = threading.Event()

        def fault(path: str, body: bytes) -> str | None:
            return "503" if b"first" in body and not healed.is_set() else None

        client = self.connect_async(self.proxy(fault))

        async def main() -> None:
            first = asyncio.create_task(
                client.produce_batch(self.topic, [Message("first", key="a")] * 2)
            )
            canceled = asyncio.create_task(client.produce(self.topic, "canceled", key="a"))
            invalid = asyncio.create_task(client.produce(self.topic, 0, key="a", partition=9))
            last = asyncio.create_task(client.produce(self.topic, "last", key="a"))
            await asyncio.sleep(0)
            await client.produce(self.topic, "other", key="b")
            canceled.cancel()
            healed.set()
            await asyncio.gather(first, last)
            with self.assertRaises(NotWritten):
                await invalid

        asyncio.run(main())
        self.assertEqual(self.stored(4), ["other", "first", "first", "last"])

    def test_nested_call_does_not_wait_for_its_caller(self) -> None:
        nested = ["inner"]

        def token() -> str:
            if nested:
                client.produce(self.topic, nested.pop(), key="a")
            return self.token

        with Client(self.brokers.urls, token=token, tls=self.brokers.ca) as client:
            client.produce(self.topic, "outer", key="a")
        self.assertEqual(self.stored(2), ["inner", "outer"])

    def test_call_that_never_ends_loses_its_place(self) -> None:
        client = self.connect_async(timeout=3)

        async def main() -> None:
            stuck = client.produce(self.topic, "stuck", key="a")
            self.addCleanup(stuck.close)
            stuck.send(None)  # and nothing resumes it
            await asyncio.sleep(0)  # its request leaves without the next call
            with self.assertRaisesRegex(NotWritten, "earlier call"):
                await client.produce(self.topic, "expired", key="a")
            await client.produce(self.topic, "later", key="a")

        asyncio.run(main())
        self.assertEqual(self.stored(2), ["stuck", "later"])


def test_call_in_flight_is_not_overtaken_after_its_successor_expires() -> None:
    threads = Mock()  # runs nothing, so a request stays in flight
    sharer = Sharer(Mock(), Mock(), threads)
    deadline = monotonic() + 3600
    writes = [sharer.begin("/topic", None, [b"key"], deadline) for _ in range(3)]
    for write in writes:
        sharer.enqueue(write, Mock(body=b""), Mock())
        sharer.dispatch(write.lane)

    sharer.expire(writes[1])
    sharer.end(writes[1])
    assert threads.start.call_count == 1
    sharer.end(writes[0])
    assert threads.start.call_count == 2
