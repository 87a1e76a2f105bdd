"""The topics, and the state that all clients share."""

import sys
from typing import Any

from .clock import eventually
from .cluster import HOSTS, Cluster
from .history import EVENTS, TABLE, TOMBSTONE_SECONDS, TRIMMED, History, Log
from .ledger import CREDITS, DEBITS, ORDERS, PARTITIONS, Ledger

KAFKA_CONFIG: dict[str, Any] = {
    "bootstrap.servers": ",".join(HOSTS[:3]),
    "log_level": 0,
    "socket.timeout.ms": 8000,
    "reconnect.backoff.max.ms": 1000,
    "topic.metadata.refresh.interval.ms": 3000,
}


class Workload:
    def __init__(self, cluster: Cluster, history: History, recovery_seconds: int) -> None:
        self.cluster = cluster
        self.history = history
        self.ledger = Ledger(history)
        self.late_requests: list[tuple[str, str]] = []  # HTTP transactions to send again
        self.recovery_seconds = recovery_seconds  # how long anything may take once faults end
        self.partitions = {EVENTS: 4, TABLE: 3, TRIMMED: 3}
        self.writing = True  # ends first, so that the groups can catch up
        self.running = True

    def create_topics(self) -> None:
        for name, partitions in self.partitions.items():
            self._create(name, partitions)
        for name in (ORDERS, DEBITS, CREDITS):
            self._create(name, PARTITIONS)

    def logs(self, *topics: str) -> list[Log]:
        """Returns the partitions of the given topics, or of all."""
        return [Log(t, p) for t in topics or self.partitions for p in range(self.partitions[t])]

    def _create(self, name: str, partitions: int) -> None:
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
