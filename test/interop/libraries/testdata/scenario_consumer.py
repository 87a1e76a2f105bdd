"""The consumer of consumerPrograms."""

import asyncio
import os
import urllib.request

import skeinmq

URLS = os.environ["SKEIN_URL"].split(",")
GROUP = os.environ["GROUP"]
TOPICS = os.environ["TOPICS"].split(",")
BATCHES = os.environ.get("BATCHES")
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def handle_batch(records: list[skeinmq.GroupRecord]) -> None:
    first = records[0]
    offsets = ",".join(str(record.offset) for record in records)
    direct.open(f"{os.environ['HANDLER']}/{first.topic}/{first.partition}/{offsets}").close()


def handle(record: skeinmq.GroupRecord) -> None:
    handle_batch([record])


async def handle_batch_async(records: list[skeinmq.GroupRecord]) -> None:
    await asyncio.to_thread(handle_batch, records)


async def handle_async(record: skeinmq.GroupRecord) -> None:
    await handle_batch_async([record])


async def main() -> None:
    async with skeinmq.AsyncClient(URLS) as client:
        if BATCHES:
            await client.consume_batches(GROUP, TOPICS, handle_batch_async, concurrency=2)
        else:
            await client.consume(GROUP, TOPICS, handle_async, concurrency=2)


if os.environ.get("ASYNC"):
    asyncio.run(main())
else:
    with skeinmq.Client(URLS) as client:
        if BATCHES:
            client.consume_batches(GROUP, TOPICS, handle_batch, concurrency=2)
        else:
            client.consume(GROUP, TOPICS, handle, concurrency=2)
