"""Checks that offsets skip only after a power loss, and that the skipped ones are not lag."""

import contextlib
import itertools

from confluent_kafka import Consumer

from . import kafka_wire
from .clock import eventually, now
from .history import MARGIN, Log
from .workload import KAFKA_CONFIG, QUIET, QUIET_PARTITIONS, QUIET_RECORDS, Workload

KAFKA_GROUP, NATIVE_GROUP = "at-the-end", "at-the-start"
LOGS = [Log(QUIET, p) for p in range(QUIET_PARTITIONS)]


def create_groups(w: Workload) -> None:
    """The Kafka group reads all of QUIET, and so commits the offsets after its last records."""
    w.create_native_group(NATIVE_GROUP)
    config = {
        "group.id": KAFKA_GROUP,
        "auto.offset.reset": "earliest",
        "group.protocol": "consumer",
    }
    left, deadline = QUIET_RECORDS * QUIET_PARTITIONS, now() + 60
    with contextlib.closing(Consumer(KAFKA_CONFIG | config)) as consumer:
        consumer.subscribe([QUIET])
        while left > 0 and now() < deadline:
            left -= sum(not message.error() for message in consumer.consume(left, 0.5))


def check(w: Workload) -> None:
    def lags() -> dict[str, object]:
        ends: dict[Log, int] = {}
        committed: dict[Log, int] = {}
        for host in w.cluster.hosts():
            ends |= kafka_wire.list_offsets(host, LOGS, kafka_wire.LATEST)
            committed |= kafka_wire.committed_offsets(host, KAFKA_GROUP, LOGS)
        group = w.cluster.http("GET", f"/groups/{NATIVE_GROUP}")
        own = group.body["partitions"] if group.status == 200 else []
        return {
            "Kafka's tools": [ends.get(log, -1) - committed.get(log, 0) for log in LOGS],
            "Skein": [p["lag"] for p in own],
        }

    expected = {"Kafka's tools": [0] * len(LOGS), "Skein": [QUIET_RECORDS] * len(LOGS)}
    if not eventually(lambda: lags() == expected, 30):
        w.history.violate("a margin counts as lag", f"{lags()}, expected {expected}")

    for log in w.logs():
        for a, b in itertools.pairwise(w.history.offsets(log)):
            if b // MARGIN > a // MARGIN:
                w.history.counts["margins"] += 1
    if w.history.counts["margins"] and not w.history.counts["power losses"]:
        w.history.violate("offsets were skipped", "no majority lost unflushed writes")
