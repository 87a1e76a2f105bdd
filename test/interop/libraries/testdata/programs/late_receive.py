"""The response to a receive is seconds late, as after packet loss. Its job has one delivery."""

import asyncio
import json
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request, urlopen

from _common import NAME, TIMEOUT, URL, Proxy
from skeinmq import AsyncClient, Client, Job

LATE = 7.5
"""Seconds. A worker moves on after 4.5."""


def late_proxy() -> str:
    """Hold the first response with a job, until the client asks again or for LATE."""
    holding = threading.Event()
    asked_again = threading.Event()

    class Lossy(Proxy):
        def before_response(self, status: int) -> None:
            if "/receive" not in self.path:
                return
            if holding.is_set():
                asked_again.set()
            elif status == 200:
                holding.set()
                asked_again.wait(LATE)

    return Lossy.start()


def work(name: str) -> list[Job]:
    client = Client(late_proxy())
    client.produce(name, "job")
    jobs = []
    stop = threading.Event()

    def handle(job: Job) -> None:
        jobs.append(job)
        stop.set()

    give_up = threading.Timer(LATE + TIMEOUT, stop.set)
    give_up.start()
    client.work(name, name, handle, stop=stop)
    give_up.cancel()
    return jobs


def receive(name: str) -> list[Job]:
    client = Client(late_proxy())
    client.produce(name, "job")
    return client.receive(name, name)


def receive_async(name: str) -> list[Job]:
    async def main() -> list[Job]:
        async with AsyncClient(late_proxy()) as client:
            await client.produce(name, "job")
            return await client.receive(name, name)

    return asyncio.run(main())


def report(get_jobs: Callable[[str], list[Job]]) -> str:
    name = f"{NAME}.{get_jobs.__name__}"
    Client(URL).create_topic(name, 1)
    settings = json.dumps({"topics": [name], "maxDeliveries": 1})
    urlopen(Request(f"{URL}/v1/queues/{name}", settings.encode(), method="PUT")).close()
    return f"{get_jobs.__name__}: deliveries {[job.deliveries for job in get_jobs(name)]}"


with ThreadPoolExecutor(3) as pool:
    print(*pool.map(report, [work, receive, receive_async]), sep="\n")
