"""Usage: live.py LIBRARY ADDRESS TOPIC. See live.js."""

import asyncio
import json
import sys
import time

LIBRARY, ADDRESS, TOPIC = sys.argv[1:4]
CALL_SECONDS = 0.1
MAX_BATCH = 500


def report(values: list[dict[str, int]]) -> None:
    print(json.dumps([value["n"] for value in values]), flush=True)


def handle(values: list[dict[str, int]]) -> None:
    time.sleep(CALL_SECONDS)
    report(values)


def with_confluent_kafka() -> None:
    from confluent_kafka import Consumer

    consumer = Consumer(
        {"bootstrap.servers": ADDRESS, "group.id": TOPIC, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([TOPIC])
    while True:
        # A longer timeout would wait for a full batch.
        messages = consumer.consume(MAX_BATCH, timeout=0.01)
        if messages:
            handle([json.loads(message.value() or b"") for message in messages])


def with_threads() -> None:
    from skeinmq import Client

    Client(ADDRESS).consume_batches(TOPIC, TOPIC, lambda batch: handle([r.value for r in batch]))


def with_asyncio() -> None:
    from skeinmq import AsyncClient, GroupRecord

    async def handler(records: list[GroupRecord]) -> None:
        await asyncio.sleep(CALL_SECONDS)
        report([record.value for record in records])

    asyncio.run(AsyncClient(ADDRESS).consume_batches(TOPIC, TOPIC, handler))


DRIVERS = {
    "confluent-kafka": with_confluent_kafka,
    "skeinmq": with_threads,
    "asyncio": with_asyncio,
}
DRIVERS[LIBRARY]()
