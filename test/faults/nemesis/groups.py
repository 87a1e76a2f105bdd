"""Members of a Kafka group and of an HTTP group, which both read the events topic."""

import contextlib
import random
import time

from confluent_kafka import Consumer, KafkaException, TopicPartition

from . import kafka_wire
from .clock import now
from .history import EVENTS, TRIMMED, Log, Record
from .ledger import KAFKA_TELLERS, LOGS, PARTITIONS
from .readers import receive
from .workload import KAFKA_CONFIG, Workload

KAFKA_GROUP, HTTP_GROUP = "kafka-group", "http-group"


def kafka_member(w: Workload) -> None:
    """Commits synchronously, and leaves after a while to cause a rebalance."""
    config = {
        "group.id": KAFKA_GROUP,
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 1000,
        "client.rack": random.choice(["", "a", "b", "c"]),
    }
    consumer = Consumer(KAFKA_CONFIG | config)
    positions: dict[Log, int] = {}
    consumer.subscribe([EVENTS], on_revoke=lambda *_: positions.clear())
    leave = now() + random.uniform(30, 90)
    while w.running and now() < leave:
        commit_at = now() + 0.3
        while now() < commit_at:
            if received := receive(w, consumer, "read (Kafka group)"):
                log, offset = received
                w.history.processed[KAFKA_GROUP, log].add(offset)
                positions[log] = offset + 1
        if positions:
            _commit(w, consumer, positions)
    consumer.close()


def _commit(w: Workload, consumer: Consumer, positions: dict[Log, int]) -> None:
    # The large metadata fills the coordinator's log, so that it takes snapshots.
    offsets = [TopicPartition(TRIMMED, 0, 0, "x" * 4000)]
    offsets += [TopicPartition(log.topic, log.partition, at) for log, at in positions.items()]
    with contextlib.suppress(KafkaException):
        for result in consumer.commit(offsets=offsets, asynchronous=False):
            if not result.error:
                log = Log(result.topic, result.partition)
                w.history.raise_floor(KAFKA_GROUP, log, result.offset)


def check_committed_offsets(w: Workload, host: str) -> None:
    """Asks one broker, so that a deposed coordinator is asked too."""
    before = w.history.snapshot()
    for log, offset in kafka_wire.committed_offsets(host, KAFKA_GROUP, w.logs(EVENTS)).items():
        w.history.check_floor(before, KAFKA_GROUP, log, max(offset, 0), f"OffsetFetch at {host}")
    # A transaction's offsets may apply after its commit returns, so only responses set this floor.
    for log, offset in kafka_wire.committed_offsets(host, KAFKA_TELLERS, LOGS[:PARTITIONS]).items():
        w.history.check_floor(before, KAFKA_TELLERS, log, max(offset, 0), f"OffsetFetch at {host}")
        w.history.raise_floor(KAFKA_TELLERS, log, offset)


def http_poll(w: Workload, consumer: str) -> None:
    """Polls once, and acknowledges the records nine times in ten."""
    before = w.history.snapshot()
    poll = w.cluster.http(
        "POST",
        f"/consumer/poll?consumerId={consumer}&ack=none&wait=500ms&maxRecords=500",
        headers={"Accept": "application/vnd.skein.records+json"},
    )
    if poll.status == 409:
        options = f"group={HTTP_GROUP}&topic={EVENTS}"
        w.cluster.http("PUT", f"/consumer/register?consumerId={consumer}&{options}&idleTimeout=10s")
    time.sleep(0.05)
    if poll.status != 200:
        return

    deliveries = [(Log(EVENTS, item["partition"]), item["records"]) for item in poll.body]
    for log, records in deliveries:
        first = records[0]["offset"]
        w.history.check_floor(before, HTTP_GROUP, log, first, "redelivered after its commit")
        for record in records:
            w.history.observe("read (HTTP group)", log, record["offset"], Record.from_json(record))
    if random.random() < 0.1:
        return  # the records must come again

    for log, records in deliveries:
        w.history.processed[HTTP_GROUP, log].update(record["offset"] for record in records)
    poll_id = poll.headers["Skein-Poll-Id"]
    commit = w.cluster.http("POST", f"/consumer/commit?consumerId={consumer}&ack={poll_id}")
    if (
        commit.status == 204
        and "Skein-Refused" not in commit.headers
        and commit.headers.get("Skein-Ack", "committed") == "committed"
    ):
        for log, records in deliveries:
            w.history.raise_floor(HTTP_GROUP, log, records[-1]["offset"] + 1)


def behind(w: Workload) -> list[tuple[str, Log]]:
    """Returns the partitions whose last known record a group has not processed."""
    return [
        (group, log)
        for group in (KAFKA_GROUP, HTTP_GROUP)
        for log in w.logs(EVENTS)
        if w.history.end(log) > 0 and w.history.end(log) - 1 not in w.history.processed[group, log]
    ]
