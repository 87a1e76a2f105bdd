"""Copy each job to the topic results. With the arguments FROM and TO, produce jobs instead."""

import asyncio
import os
import sys
import time

from skeinmq import AsyncClient, Client, Job, Message

URL, LEASE = os.environ["SKEIN_URL"], int(os.environ["LEASE"])


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # one write, so that the lines of threads do not mix


def long_job() -> None:
    say("long job started")
    time.sleep(int(os.environ["LEASES"]) * LEASE)
    say("long job outlasted its leases")
    while not os.path.exists(os.environ["RELEASE"]):
        time.sleep(0.05)


def copy(job: Job) -> None:
    if job.value == 0:
        long_job()
    client.transact([Message(job.value, topic="results")], ack=job)
    say("done")


async def copy_with_asyncio() -> None:
    async with AsyncClient(URL) as client:

        async def copy(job: Job) -> None:
            if job.value == 0:
                await asyncio.to_thread(long_job)
            await client.transact([Message(job.value, topic="results")], ack=job)
            say("done")

        await client.work("copy", "jobs", copy, concurrency=16, lease=LEASE)


client = Client(URL)
if len(sys.argv) > 1:
    numbers = range(int(sys.argv[1]), int(sys.argv[2]))
    client.produce_batch("jobs", [Message(n, key=str(n)) for n in numbers])
elif os.environ.get("ASYNC"):
    asyncio.run(copy_with_asyncio())
else:
    client.work("copy", "jobs", copy, concurrency=16, lease=LEASE)
