"""Idempotent producers, which retry each record until it is acknowledged."""

import contextlib
import itertools
import os
import random
import time

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from .history import EVENTS, TABLE, TRIMMED, Log, Record
from .readers import read_page
from .workload import KAFKA_CONFIG, Workload


def _value(writer: str, sequence: int, random_bytes: int) -> bytes:
    return f"{writer}:{sequence}|{os.urandom(random_bytes).hex()}".encode()


def kafka_writer(w: Workload, name: str, codec: str, topics: list[str]) -> None:
    config = {
        "enable.idempotence": True,
        "message.timeout.ms": 0,
        "compression.type": codec,
        "linger.ms": 5,
    }
    producer = Producer(KAFKA_CONFIG | config)

    def delivered(error: KafkaError | None, message: Message) -> None:
        log, record = Log.of(message), Record.from_kafka(message)
        if error:
            w.history.violate("a Kafka produce failed", f"{name} {log}: {error}")
            return
        if not record.identity:
            w.history.tombstones_in_doubt[log, record.key] -= 1
        if (offset := message.offset()) is None:
            w.history.without_offset[log].add(record)
        else:
            w.history.observe("acknowledged (Kafka)", log, offset, record)

    for n in itertools.takewhile(lambda _: w.writing, itertools.count()):
        burst = codec == "none" and n % 600 < 7  # large enough for a direct commit and sendfile
        log = Log(EVENTS, n // 600 % 4) if burst else random.choice(w.logs(*topics))
        # The keys drift, so that most of them reach a final value.
        key = f"k{n // 40 + random.randrange(20)}" if log.topic == TABLE else None
        value = None if key and random.random() < 0.4 else _value(name, n, 50000 if burst else 20)
        with contextlib.suppress(KafkaException):  # the client may not know a new partition yet
            producer.produce(log.topic, value, key, log.partition, on_delivery=delivered)
            if key and value is None:
                w.history.tombstones_in_doubt[log, key] += 1
        if not burst:
            time.sleep(0.015 + w.rest_seconds / 10)
        producer.poll(0)
        while len(producer) > 500 and w.writing:
            producer.poll(0.2)
    if left := producer.flush(w.recovery_seconds):
        w.history.violate("no recovery", f"{name} has {left} unacknowledged records")


def http_writer(w: Workload, name: str) -> None:
    """Reads each record back from a random broker as soon as it is acknowledged."""
    for n in itertools.takewhile(lambda _: w.writing, itertools.count()):
        log, value = random.choice(w.logs(EVENTS, TRIMMED)), _value(name, n, 20)
        path = f"/topic/{log.topic}/messages?partition={log.partition}"
        headers = {"Idempotency-Key": f"{name}-{n}", "Accept": "application/json"}
        acknowledged = False
        while w.running and not acknowledged:
            response = w.cluster.http("POST", path, value, headers)
            if acknowledged := response.status == 200:
                offset = response.body[0]["offset"]
                w.history.observe("acknowledged (HTTP)", log, offset, Record.of("", value))
                read_page(w, log, offset, 1)
            time.sleep(0.05 + w.rest_seconds)
