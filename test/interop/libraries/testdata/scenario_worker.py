"""The Python workers. See workerPrograms."""

import asyncio
import os
import signal
import sys
import time
from typing import Any

from skeinmq import AsyncClient, Client, Job, Postpone

URL = os.environ["SKEIN_URL"]
QUEUE = os.environ["QUEUE"]
TOPICS = os.environ.get("TOPICS", QUEUE).split(",")
GATE = os.environ["GATE"]
OPTIONS: dict[str, Any] = {
    "concurrency": int(os.environ["CONCURRENCY"]),
    "job_timeout": float(os.environ["JOB_TIMEOUT"]),
    "stop_timeout": float(os.environ["STOP_TIMEOUT"]),
}
SECONDS = {"slow": 1, "crash": 0.2, "hang": 3600}


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # one write, so that the lines of threads do not mix


def finish(job: Job) -> None:
    if job.text in ("fail", "panic"):
        raise RuntimeError("out of paper")
    if job.text == "crash":
        os._exit(137)
    if job.text == "postpone" and not os.path.exists(GATE):
        raise Postpone(0.05)
    while job.text in ("wait", "block") and not os.path.exists(GATE):
        if job.lease_lost:
            say("handler canceled")
            raise RuntimeError("canceled")
        time.sleep(0.05)


def handle(job: Job) -> None:
    say(f"start {job.text} {job.receipt} {job.id}")
    time.sleep(SECONDS.get(job.text, 0))
    finish(job)


async def handle_async(job: Job) -> None:
    say(f"start {job.text} {job.receipt} {job.id}")
    await asyncio.sleep(SECONDS.get(job.text, 0))
    try:
        while job.text == "wait" and not os.path.exists(GATE):
            await asyncio.sleep(0.05)
    except asyncio.CancelledError:
        say("handler canceled")
        raise
    finish(job)


if __name__ == "__main__":
    if os.environ.get("ASYNC"):
        asyncio.run(AsyncClient(URL).work(QUEUE, TOPICS, handle_async, **OPTIONS))
    elif os.environ.get("EXIT_AT_SIGTERM"):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        Client(URL).work(QUEUE, TOPICS, handle, **OPTIONS)
        signal.pause()  # if the host's handler is ignored
    else:
        Client(URL).work(QUEUE, TOPICS, handle, **OPTIONS)
