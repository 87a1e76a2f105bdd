"""Usage: drain.py LIBRARY ADDRESS GROUP TOPIC RECORDS. See drain.js.

Each driver imports its own library, so that the others do not count toward its memory.
"""

import asyncio
import json
import os
import resource
import sys
import time

LIBRARY, ADDRESS, GROUP, TOPIC = sys.argv[1:5]
RECORDS = int(sys.argv[5])


class Meter:
    """Counts records, and ends the process after the last."""

    def __init__(self) -> None:
        self.count = 0
        self.sum = 0

    def start(self, *_: object) -> None:
        self.began = time.perf_counter()
        self.cpu = time.process_time()

    def handle(self, value: dict[str, int]) -> None:
        self.count += 1
        self.sum += value["n"]
        if self.count == RECORDS:
            self.report()

    def report(self) -> None:
        if self.sum != RECORDS * (RECORDS - 1) // 2:
            print("records were skipped or repeated", file=sys.stderr, flush=True)
            os._exit(1)
        result = {
            "rate": RECORDS / (time.perf_counter() - self.began),
            "micros": (time.process_time() - self.cpu) * 1e6 / RECORDS,
            "peakMiB": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
        }
        print(json.dumps(result), flush=True)
        os._exit(0)


def with_kafka_python(meter: Meter) -> None:
    import kafka  # type: ignore[import-untyped]

    class Listener(kafka.ConsumerRebalanceListener):  # type: ignore[misc]
        def on_partitions_assigned(self, assigned: object) -> None:
            meter.start()

        def on_partitions_revoked(self, revoked: object) -> None:
            pass

    consumer = kafka.KafkaConsumer(
        bootstrap_servers=ADDRESS, group_id=GROUP, auto_offset_reset="earliest"
    )
    consumer.subscribe([TOPIC], listener=Listener())
    for message in consumer:
        meter.handle(json.loads(message.value))


def with_confluent_kafka(meter: Meter) -> None:
    from confluent_kafka import Consumer

    consumer = Consumer(
        {"bootstrap.servers": ADDRESS, "group.id": GROUP, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([TOPIC], on_assign=meter.start)
    while True:
        message = consumer.poll(1)
        if message is not None:
            meter.handle(json.loads(message.value() or b""))


def with_threads(meter: Meter) -> None:
    from skeinmq import Client

    meter.start()
    Client(ADDRESS).consume(GROUP, TOPIC, lambda record: meter.handle(record.value))


def with_asyncio(meter: Meter) -> None:
    from skeinmq import AsyncClient, Record

    async def handler(record: Record) -> None:
        meter.handle(record.value)

    meter.start()
    asyncio.run(AsyncClient(ADDRESS).consume(GROUP, TOPIC, handler))


DRIVERS = {
    "kafka-python": with_kafka_python,
    "confluent-kafka": with_confluent_kafka,
    "skeinmq": with_threads,
    "asyncio": with_asyncio,
}
DRIVERS[LIBRARY](Meter())
