"""400 concurrent produce calls share a key, and each response takes 100 ms."""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable

from _common import NAME, URL, Proxy
from skeinmq import AsyncClient, Client, Message

CALLS = 400


def batch(client: AsyncClient, topic: str, n: int) -> Awaitable[object]:
    return client.produce_batch(topic, [Message(n, key="tenant"), Message(n, key=f"user-{n}")])


def large(client: AsyncClient, topic: str, n: int) -> Awaitable[object]:
    return client.produce(topic, "x" * 40_000, key="tenant")


def small(client: AsyncClient, topic: str, n: int) -> Awaitable[object]:
    return client.produce(topic, n, key="tenant")


async def burst(
    call: Callable[[AsyncClient, str, int], Awaitable[object]], rejects_sharing: bool = False
) -> str:
    in_flight = threading.Lock()
    overlapped = threading.Event()
    requests = []

    class Distant(Proxy):
        def forward(self, body: bytes) -> None:
            requests.append(self.path)
            is_alone = in_flight.acquire(blocking=False)
            time.sleep(0.1)
            if is_alone:
                in_flight.release()
            else:
                overlapped.set()
            if rejects_sharing:  # the broker rejects an unknown parameter
                self.path = self.path.replace("ordered=", "unknown=")
            super().forward(body)

    topic = f"{NAME}.{call.__name__}"
    Client(URL).create_topic(topic, 2)
    async with AsyncClient(Distant.start()) as client:
        calls = (call(client, topic, n) for n in range(CALLS))
        results = await asyncio.gather(*calls, return_exceptions=True)
    failed = any(isinstance(result, Exception) for result in results)
    summary = f"{call.__name__}: {'some failed' if failed else 'all stored'}"
    if rejects_sharing:  # the calls must then go one at a time
        return summary
    in_turn = not overlapped.is_set() and (failed or len(requests) >= CALLS)
    return f"{summary}, {'one at a time' if in_turn else 'several at a time'}"


async def main() -> None:
    print(await burst(batch))
    print(await burst(large))
    print(await burst(small, rejects_sharing=True))


asyncio.run(main())
