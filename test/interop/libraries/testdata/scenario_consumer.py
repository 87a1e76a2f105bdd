"""The consumer of consumerPrograms."""

import asyncio
import os
import urllib.error
import urllib.request
from typing import Any

import skeinmq

URLS = os.environ["SKEIN_URL"].split(",")
GROUP = os.environ["GROUP"]
TOPICS = os.environ["TOPICS"].split(",")
BATCHES = os.environ.get("BATCHES")
BATCH_WAIT = float(os.environ.get("BATCH_WAIT", "0"))
OPTIONS: dict[str, Any] = {"concurrency": 2}
if "HANDLER_TIMEOUT" in os.environ:
    OPTIONS["handler_timeout"] = float(os.environ["HANDLER_TIMEOUT"])
direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def handle_batch(records: list[skeinmq.GroupRecord]) -> None:
    first = records[0]
    offsets = ",".join(str(record.offset) for record in records)
    try:
        direct.open(f"{os.environ['HANDLER']}/{first.topic}/{first.partition}/{offsets}").close()
    except urllib.error.HTTPError as error:
        if error.code == 410:
            raise skeinmq.Skip from error
        if error.code == 422:
            raise skeinmq.DeadLetter from error
        raise


def handle(record: skeinmq.GroupRecord) -> None:
    handle_batch([record])


async def handle_batch_async(records: list[skeinmq.GroupRecord]) -> None:
    await asyncio.to_thread(handle_batch, records)


async def handle_async(record: skeinmq.GroupRecord) -> None:
    await handle_batch_async([record])


async def main() -> None:
    async with skeinmq.AsyncClient(URLS) as client:
        if BATCHES:
            await client.consume_batches(
                GROUP, TOPICS, handle_batch_async, max_wait=BATCH_WAIT, **OPTIONS
            )
        else:
            await client.consume(GROUP, TOPICS, handle_async, **OPTIONS)


if os.environ.get("ASYNC"):
    asyncio.run(main())
else:
    with skeinmq.Client(URLS) as client:
        if BATCHES:
            client.consume_batches(GROUP, TOPICS, handle_batch, max_wait=BATCH_WAIT, **OPTIONS)
        else:
            client.consume(GROUP, TOPICS, handle, **OPTIONS)
