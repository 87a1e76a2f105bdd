"""Usage: produces.py URLS TOPIC CALLS. Prints each value and its position. See runProduces."""

import asyncio
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from skeinmq import AsyncClient, Client, OutcomeUnknown, Position, SkeinError

URLS, TOPIC, CALLS = sys.argv[1:]
client = Client(URLS)
async_client = AsyncClient(URLS)
threads = ThreadPoolExecutor(200)


async def produce(n: int, partition: int | None, key: str | None) -> Position:
    if os.environ.get("ASYNC"):
        return await async_client.produce(TOPIC, n, partition=partition, idempotency_key=key)
    call = partial(client.produce, TOPIC, n, partition=partition, idempotency_key=key)
    return await asyncio.wrap_future(threads.submit(call))


async def store(n: int) -> None:
    invalid = n % 100 == 0
    key = None
    while True:
        try:
            position = await produce(n, 99 if invalid else None, key)
        except SkeinError as error:
            if invalid and error.status == 400:
                return
            if isinstance(error, OutcomeUnknown):
                key = error.idempotency_key
            elif not error.transient:
                raise
        else:
            print(n, position.partition, position.offset)
            return


async def main() -> None:
    await asyncio.gather(*map(store, range(int(CALLS))))


asyncio.run(main())
