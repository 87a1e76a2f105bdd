"""Applications for gunicorn and uvicorn, and a worker that uses process pools. See testHosts."""

import asyncio
import multiprocessing
from collections.abc import Awaitable, Callable
from concurrent.futures import ProcessPoolExecutor

from scenario_worker import QUEUE, URL, handle_async
from skeinmq import AsyncClient, Client, Job, Postpone

Event = dict[str, str]
client = Client(URL)


def wsgi() -> Callable[..., list[bytes]]:
    client.create_topic(QUEUE, 1)  # leaves a connection for the children to inherit

    def application(environ: dict[str, str], start_response: Callable[..., object]) -> list[bytes]:
        position = client.produce(QUEUE, int(environ["PATH_INFO"][1:]))
        start_response("200 OK", [])
        return [b"%d" % position.offset]

    return application


async def asgi(
    scope: Event, receive: Callable[[], Awaitable[Event]], send: Callable[[Event], Awaitable[None]]
) -> None:
    """Serve two queues for the lifespan of the server."""
    await receive()
    async with AsyncClient(URL) as client:
        names = (QUEUE, f"{QUEUE}.other")
        workers = asyncio.gather(*(client.work(name, name, handle_async) for name in names))
        await send({"type": "lifespan.startup.complete"})
        await receive()
        await workers
    await send({"type": "lifespan.shutdown.complete"})


def produce(n: int) -> int:
    return client.produce(f"{QUEUE}.results", n, partition=0).offset


def postpone() -> None:
    raise Postpone(3600, "from a child")


def use_pools(job: Job) -> None:
    fork = multiprocessing.get_context("fork")
    offsets = []
    for n in range(10):
        with fork.Pool(4) as pool:  # ends its children with SIGTERM
            offsets += pool.map(produce, [n, n])
    assert sorted(offsets) == list(range(20))
    with ProcessPoolExecutor(1, fork) as executor:
        executor.submit(postpone).result()


if __name__ == "__main__":
    client.work(QUEUE, QUEUE, use_pools)
