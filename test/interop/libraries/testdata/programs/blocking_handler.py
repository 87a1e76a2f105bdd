"""AsyncClient runs a plain def outside the event loop, so it may start a loop of its own."""

import asyncio
import threading

from _common import NAME, URL
from skeinmq import AsyncClient, Client, Job

stop = threading.Event()


def handle(job: Job) -> None:
    stop.set()
    print(asyncio.run(asyncio.sleep(0, job.value)))


Client(URL).produce(NAME, "handled")
asyncio.run(AsyncClient(URL).work(NAME, NAME, handle, stop=stop))
