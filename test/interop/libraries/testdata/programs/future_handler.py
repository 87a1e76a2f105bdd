"""AsyncClient awaits the future that a lambda returns."""

import asyncio

from _common import NAME, URL
from skeinmq import AsyncClient, Job, Message


async def run(style: str) -> None:
    stop = asyncio.Event()
    done: list[tuple[int, int]] = []

    def handle(job: Job) -> asyncio.Future[None]:
        if job.value == 4:
            stop.set()
        result = (job.value, job.deliveries)
        if style == "executor":
            return asyncio.get_running_loop().run_in_executor(None, done.append, result)
        return asyncio.ensure_future(asyncio.to_thread(done.append, result))

    async with AsyncClient(URL) as client:
        await client.produce_batch(NAME + style, map(Message, range(5)), partition=0)
        await client.work(NAME + style, NAME + style, lambda job: handle(job), stop=stop)
    print(style, done)


asyncio.run(run("executor"))
asyncio.run(run("task"))
