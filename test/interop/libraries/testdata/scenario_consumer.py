"""The consumer of consumerPrograms."""

import asyncio
import os
import urllib.request

import skeinmq

URLS = os.environ["SKEIN_URL"].split(",")
NAME = os.environ["GROUP"]
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def handle(record: skeinmq.GroupRecord) -> None:
    direct.open(f"{os.environ['HANDLER']}/{record.partition}/{record.offset}").close()


async def handle_async(record: skeinmq.GroupRecord) -> None:
    await asyncio.to_thread(handle, record)


async def main() -> None:
    async with skeinmq.AsyncClient(URLS) as client:
        await client.consume(NAME, NAME, handle_async, concurrency=2)


if os.environ.get("ASYNC"):
    asyncio.run(main())
else:
    with skeinmq.Client(URLS) as client:
        client.consume(NAME, NAME, handle, concurrency=2)
