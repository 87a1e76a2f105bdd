"""The single requests of AsyncClient work under trio."""

import trio
from _common import NAME, URL
from skeinmq import AsyncClient


async def main() -> None:
    async with AsyncClient(URL) as client:
        await client.create_topic(NAME, 1)
        async with trio.open_nursery() as nursery:
            for n in range(10):
                nursery.start_soon(client.produce, NAME, n)
        with trio.move_on_after(0.2) as scope:
            await client.read(NAME, 0, 10, wait=20)
        page = await client.read(NAME, 0)
        print(scope.cancelled_caught, sorted(record.value for record in page.records))


trio.run(main)
