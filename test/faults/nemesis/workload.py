"""The topics, and the state that all clients share."""

import itertools
import sys
from typing import Any

from confluent_kafka import Producer

from .clock import eventually
from .cluster import HOSTS, Cluster
from .history import EVENTS, TABLE, TOMBSTONE_SECONDS, TRIMMED, History, Log
from .ledger import CREDITS, DEBITS, ORDERS, PARTITIONS, Ledger

QUIET, QUIET_PARTITIONS, QUIET_RECORDS = "quiet", 3, 200  # is written only before the faults
RECEIPT_LOGS = [Log("receipts", p) for p in range(3)]
WIDE, WIDE_PARTITIONS = "wide", 1000  # makes a single broker's start slow, which widens its races

KAFKA_CONFIG: dict[str, Any] = {
    "bootstrap.servers": ",".join(HOSTS[:3]),
    "log_level": 0,
    "socket.timeout.ms": 8000,
    "reconnect.backoff.max.ms": 1000,
    "topic.metadata.refresh.interval.ms": 3000,
    # After it bootstraps again, librdkafka 2.16 can wait forever for a broker handle that it has
    # closed. It does so with Apache Kafka too.
    "metadata.recovery.strategy": "none",
}


class Workload:
    def __init__(self, cluster: Cluster, history: History, recovery_seconds: int) -> None:
        self.cluster = cluster
        self.history = history
        self.ledger = Ledger(history)
        self.late_requests: list[tuple[str, str]] = []  # HTTP transactions to send again
        self.recovery_seconds = recovery_seconds  # how long anything may take once faults end
        self.partitions = {EVENTS: 4, TABLE: 3, TRIMMED: 3}
        self.rest_seconds = 0.0  # added to each step of a client, to lighten the load
        self.writing = True  # ends first, so that the groups can catch up
        self.running = True

    def create_topics(self) -> None:
        for name, partitions in self.partitions.items():
            self.create(name, partitions)
        for name in (ORDERS, DEBITS, CREDITS):
            self.create(name, PARTITIONS)
        self.create(RECEIPT_LOGS[0].topic, len(RECEIPT_LOGS))
        self._fill(QUIET, QUIET_PARTITIONS, QUIET_RECORDS)
        if self.cluster.config.alone:
            self._fill(WIDE, WIDE_PARTITIONS, 1)

    def create_native_group(self, name: str) -> None:
        """Commits offset 0 on every partition of QUIET."""
        seek = {"topic": QUIET, "to": "earliest"}
        if not eventually(
            lambda: self.cluster.http("POST", f"/groups/{name}/seek", seek).status == 200, 60
        ):
            sys.exit(f"group {name} could not be created")

    def logs(self, *topics: str) -> list[Log]:
        """Returns the partitions of the given topics, or of all."""
        return [Log(t, p) for t in topics or self.partitions for p in range(self.partitions[t])]

    def _fill(self, name: str, partitions: int, records: int) -> None:
        self.create(name, partitions)
        producer = Producer(KAFKA_CONFIG | {"enable.idempotence": True})
        for partition, _ in itertools.product(range(partitions), range(records)):
            producer.produce(name, b"x", partition=partition)
        if producer.flush(60):
            sys.exit(f"topic {name} could not be written")

    def create(self, name: str, partitions: int) -> None:
        config: dict[str, Any] = {"segmentBytes": 1 << 18}
        if name == TABLE:
            config["cleanupPolicy"] = "compact"
            config["segmentMs"] = 1000
            config["deleteRetentionMs"] = TOMBSTONE_SECONDS * 1000
        topic = {"name": name, "partitions": partitions, "config": config}
        if not eventually(
            lambda: self.cluster.http("POST", "/topics", topic).status in (200, 201), 60
        ):
            sys.exit("the cluster did not start")
