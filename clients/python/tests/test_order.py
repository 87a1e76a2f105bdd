"""One client stores the records of a key in call order."""

import asyncio
import random
import threading
from collections.abc import Awaitable
from itertools import islice
from time import monotonic
from unittest.mock import Mock, patch

import pytest
from case import BrokerCase

from skeinmq import Client, Message, NotWritten
from skeinmq._http import NoResponse, Outcome, Response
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

    def test_rejected_shared_requests(self) -> None:
        self.check_order(self.proxy(lambda path, _: "400" if "ordered=" in path else None))

    def test_batches_with_overlapping_keys_share_requests(self) -> None:
        requests = []
        client = self.connect_async(self.proxy(lambda path, _: requests.append(path)))
        keys = [random.Random(n).sample("abcdefghijklmnopqrst", 3) for n in range(120)]

        async def main() -> None:
            batches = [[Message([key, n], key=key) for key in keys[n]] for n in range(120)]
            results = await asyncio.gather(*(client.produce_batch(self.topic, b) for b in batches))
            offsets = sorted(position.offset for result in results for position in result)
            self.assertEqual(offsets, list(range(360)))

        asyncio.run(main())
        values = self.stored(360)
        self.assertEqual(sorted(values, key=lambda value: value[0]), sorted(values))
        self.assertLess(len(requests), 60)

    def test_large_records_share_requests_up_to_the_limit_of_a_proxy(self) -> None:
        requests = []

        def fault(path: str, body: bytes) -> int | None:
            requests.append(path)
            return 413 if len(body) > 1 << 20 else None

        client = self.connect_async(self.proxy(fault))

        async def main() -> None:
            values = [[n, "x" * 40_000] for n in range(120)]
            await asyncio.gather(*(client.produce(self.topic, v, key="a") for v in values))

        asyncio.run(main())
        records = islice(self.client.follow(self.topic, 0), 120)
        self.assertEqual([record.value[0] for record in records], list(range(120)))
        self.assertLess(len(requests), 60)

    def test_a_failing_call_retries_without_its_followers(self) -> None:
        failed: list[bytes] = []

        def fault(path: str, body: bytes) -> str | None:
            if b"first" not in body or len(failed) == 3:
                return None
            failed.append(body)
            return "503"

        client = self.connect_async(self.proxy(fault))

        async def main() -> None:
            values = ["first", *["later"] * 20]
            await asyncio.gather(*(client.produce(self.topic, v, key="a") for v in values))

        asyncio.run(main())
        self.assertEqual([b"later" in body for body in failed], [True, False, False])
        self.assertEqual(self.stored(21), ["first", *["later"] * 20])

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


@pytest.mark.parametrize("status", [200, 400])
def test_only_a_line_that_advances_outlasts_the_timeout(status: int) -> None:
    """Each call takes 10 of 30 seconds. The last waits for a call that waits in another line."""
    now = 0.0
    threads = Mock()
    connections = Mock(**{"send.return_value": Response(status, {})})
    sharer = Sharer(Mock(timeout=30), connections, threads)
    keys = [[b"a"]] * 8 + [[b"a", b"b"], [b"b"]]
    writes = [sharer.begin("/topic", None, of_call, 30) for of_call in keys]
    outcomes: list[Outcome] = []

    with patch("skeinmq._sharing.time", Mock(monotonic=lambda: now)):
        for write in writes:
            sharer.enqueue(write, Mock(body=b""), outcomes.append)
        sharer.dispatch(writes[0].lane)
        for n, write in enumerate(writes):
            now += 10
            if n == threads.start.call_count:  # nothing more was sent
                break
            threads.start.call_args.args[0]()
            sharer.end(write)
            for waiting in reversed(writes[n + 1 :]):
                if waiting.deadline <= now:
                    sharer.expire(waiting)

    timed_out = [outcome for outcome in outcomes if isinstance(outcome, NoResponse)]
    assert len(outcomes) == len(writes)
    assert len(timed_out) == (0 if status == 200 else 6)
