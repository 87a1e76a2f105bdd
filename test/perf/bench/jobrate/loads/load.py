"""Usage: load.py skeinmq|asyncio|Dramatiq ADDRESS NAME JOBS CONCURRENCY. See load.js."""

import asyncio
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from skeinmq import AsyncClient, Client, Job

Value = dict[str, object]
Phase = Callable[[], object]

LIBRARY, ADDRESS, NAME = sys.argv[1:4]
JOBS, CONCURRENCY = map(int, sys.argv[4:])
VALUES: list[Value] = [{"n": n, "pad": "x" * 80} for n in range(JOBS)]
seen: set[object] = set()
done = threading.Event()


def handle(value: Value) -> None:
    seen.add(value["n"])
    if len(seen) == JOBS:
        done.set()


def in_threads(enqueue: Callable[[Value], object]) -> None:
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        list(pool.map(enqueue, VALUES))


def with_dramatiq() -> tuple[Phase, Phase]:
    broker = RedisBroker(host=ADDRESS)  # type: ignore[no-untyped-call]
    actor = dramatiq.actor(broker=broker, queue_name=NAME)(handle)
    return lambda: in_threads(actor.send), dramatiq.Worker(broker, worker_threads=CONCURRENCY).start


def with_threads() -> tuple[Phase, Phase]:
    client = Client(ADDRESS)
    client.create_topic(NAME)
    return (
        lambda: in_threads(lambda value: client.produce(NAME, value)),
        lambda: client.work(
            NAME, NAME, lambda job: handle(job.value), concurrency=CONCURRENCY, stop=done
        ),
    )


def with_asyncio() -> tuple[Phase, Phase]:
    client = AsyncClient(ADDRESS)
    run = asyncio.new_event_loop().run_until_complete
    run(client.create_topic(NAME))
    rest = iter(VALUES)

    async def producer() -> None:
        for value in rest:
            await client.produce(NAME, value)

    async def enqueue() -> None:
        await asyncio.gather(*(producer() for _ in range(CONCURRENCY)))

    async def handler(job: Job) -> None:
        handle(job.value)

    return (
        lambda: run(enqueue()),
        lambda: run(client.work(NAME, NAME, handler, concurrency=CONCURRENCY, stop=done)),
    )


def until_done(work: Phase) -> None:
    threading.Thread(target=work, daemon=True).start()
    done.wait()


def measure(phase: Phase) -> dict[str, float]:
    began = time.perf_counter()
    cpu = time.process_time()
    phase()
    return {
        "rate": JOBS / (time.perf_counter() - began),
        "micros": (time.process_time() - cpu) * 1e6 / JOBS,
    }


DRIVERS = {"Dramatiq": with_dramatiq, "skeinmq": with_threads, "asyncio": with_asyncio}
enqueue, work = DRIVERS[LIBRARY]()
print(json.dumps([measure(enqueue), measure(lambda: until_done(work))]), flush=True)
os._exit(0)
