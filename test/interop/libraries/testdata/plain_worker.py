"""The Python workers that set nothing but their concurrency. See plainWorkers."""

import asyncio
import os
import time
from collections.abc import Iterator

from skeinmq import AsyncClient, Client, Job

URL = os.environ["SKEIN_URL"]
QUEUE = os.environ["QUEUE"]
GATE = os.environ["GATE"]
CONCURRENCY = int(os.environ["CONCURRENCY"])
SECONDS = {"slow": 1, "crash": 0.2, "hang": 3600}


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # one write, so that the lines of threads do not mix


def run(job: Job) -> Iterator[float]:
    """Runs a job, and yields the seconds for which its handler must sleep."""
    if job.text == "flaky" and job.deliveries <= 2:
        raise RuntimeError("the service is down")
    say(f"start {job.text}")
    yield SECONDS.get(job.text, 0)
    if job.text == "crash":
        os._exit(137)
    while job.text in ("wait", "flaky") and not os.path.exists(GATE):
        yield 0.1
    say(f"end {job.text}")


def handle(job: Job) -> None:
    for seconds in run(job):
        time.sleep(seconds)


async def handle_async(job: Job) -> None:
    for seconds in run(job):
        await asyncio.sleep(seconds)


if __name__ == "__main__":
    if os.environ.get("ASYNC"):
        asyncio.run(AsyncClient(URL).work(QUEUE, QUEUE, handle_async, concurrency=CONCURRENCY))
    else:
        Client(URL).work(QUEUE, QUEUE, handle, concurrency=CONCURRENCY)
