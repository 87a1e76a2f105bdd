"""Reads of records and offsets without a group."""

import itertools
import random
import time
from typing import Any

from confluent_kafka import Consumer, KafkaError, TopicPartition

from . import kafka_wire
from .clock import now
from .history import EVENTS, TABLE, TRIMMED, Log, Record, Scan, dense
from .workload import KAFKA_CONFIG, Workload

FATAL_FETCH_ERRORS = (
    KafkaError._BAD_MSG,
    KafkaError._AUTO_OFFSET_RESET,
    KafkaError._LOG_TRUNCATION,
)


def read_page(w: Workload, log: Log, offset: int | None, limit: int) -> dict[str, Any] | None:
    """Returns one page read over HTTP, or None. The offset must not be past the known end."""
    path = f"/topic/{log.topic}/partitions/{log.partition}/records?maxRecords={limit}"
    host, status, page, _ = w.cluster.http(
        "GET", path if offset is None else f"{path}&offset={offset}"
    )
    if status == 416 and offset is not None and offset >= w.history.deletable[log]:
        w.history.violate("a known offset is out of range", f"{log}@{offset} at {host}: {page}")
    if status != 200:
        return None
    if page.get("damaged"):
        w.history.violate("records skipped as damaged", f"{log} {page['damaged']} at {host}")
    for record in page["records"]:
        w.history.observe("read (HTTP)", log, record["offset"], Record.from_json(record))
    return dict(page)


def read_json(w: Workload, log: Log) -> dict[int, Any]:
    """Returns a partition's values by offset. A failed request leaves them incomplete."""
    values: dict[int, Any] = {}
    path, offset = f"/topic/{log.topic}/partitions/{log.partition}/records", 0
    while (page := w.cluster.http("GET", f"{path}?offset={offset}")).status == 200:
        values.update({r["offset"]: r["value"] for r in page.body["records"]})
        if page.body["next"] == offset:
            break
        offset = page.body["next"]
    return values


def scan_http(w: Workload, log: Log) -> tuple[int, dict[int, Record]] | None:
    """Returns the start offset and all records up to the known end, or None if a read fails."""
    began, end = now(), w.history.end(log)
    offset: int | None = None
    records: dict[int, Record] = {}
    while (page := read_page(w, log, offset, 1000)) and page["next"] != offset:
        records.update({r["offset"]: Record.from_json(r) for r in page["records"]})
        offset = int(page["next"])
        if offset >= end:
            if log.topic == TABLE:
                w.history.scans.append(Scan(log, now() - began, offset, set(records)))
            return page["start"], records
    return (0, {}) if end == 0 else None


def receive(w: Workload, consumer: Consumer, source: str) -> tuple[Log, int] | None:
    """Polls for one record, and returns its partition and offset."""
    message = consumer.poll(0.1)
    if message is None:
        return None
    log = Log.of(message)
    if error := message.error():
        if error.code() in FATAL_FETCH_ERRORS:
            w.history.violate("a Kafka consumer failed", f"{source} {log}: {error}")
        return None
    offset = message.offset()
    assert offset is not None
    w.history.observe(source, log, offset, Record.from_kafka(message))
    return log, offset


def scan_kafka(w: Workload, consumer: Consumer, log: Log) -> None:
    """Reads for a short time: a compacted partition from its start, others from any offset."""
    began, end, compacted = now(), w.history.end(log), log.topic == TABLE
    first = position = 0 if compacted else random.choice(w.history.offsets(log) or [0])
    offsets: list[int] = []
    consumer.assign([TopicPartition(log.topic, log.partition, first)])
    while now() < began + 3 and len(offsets) < 1500 and position < end:
        if received := receive(w, consumer, "read (Kafka)"):
            _, offset = received
            offsets.append(offset)
            position = offset + 1
    consumer.unassign()

    if compacted and offsets:
        w.history.scans.append(Scan(log, now() - began, position, set(offsets)))
    steps = [dense(offset) - dense(first) for offset in offsets]
    if steps != (sorted(set(steps)) if compacted else list(range(len(steps)))):
        w.history.violate("a fetch skipped or repeated", f"{log} from {first}")


def scanner(w: Workload) -> None:
    config = {
        "group.id": "unused",
        "enable.auto.commit": False,
        "check.crcs": True,
        "auto.offset.reset": "error",
        "fetch.wait.max.ms": 100,
        "client.rack": "b",  # reads from followers if the brokers have zones
    }
    consumer = Consumer(KAFKA_CONFIG | config)
    for turn in itertools.takewhile(lambda _: w.writing, itertools.count()):
        scan_http(w, random.choice(w.logs(TABLE if turn % 4 else TRIMMED)))
        scan_kafka(w, consumer, random.choice(w.logs(TABLE if turn % 4 else EVENTS)))
        time.sleep(0.7)
    consumer.close()


def check_log_offsets(w: Workload, host: str) -> None:
    """Asks one broker about every partition, so that a deposed leader is asked too.

    Until its lease ends, such a leader may trail receipts (P8). The latest offset is therefore
    compared only with earlier ListOffsets responses.
    """
    bounds = {"latest": kafka_wire.LATEST, "start": kafka_wire.EARLIEST}
    for topic, name in itertools.product(w.partitions, bounds):
        before = w.history.snapshot()
        for log, offset in kafka_wire.list_offsets(host, w.logs(topic), bounds[name]).items():
            w.history.check_floor(before, name, log, offset, f"ListOffsets at {host}")
            w.history.raise_floor(name, log, offset)
            if name == "start" and offset > w.history.deletable[log]:
                w.history.violate("start moved by itself", f"{log}: {offset}")
