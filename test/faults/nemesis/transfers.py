"""The clients that order, book and audit the transfers of the ledger."""

import contextlib
import itertools
import json
import random
import time
import uuid
from collections.abc import Callable
from functools import partial
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from .clock import eventually, now
from .history import Log
from .ledger import HTTP_TELLERS, KAFKA_TELLERS, LOGS, ORDERS, PARTITIONS, Entry
from .readers import read_json
from .workload import KAFKA_CONFIG, Workload

ACCOUNTS = 20
RECORDS_JSON = "application/vnd.skein.records+json"
READER_CONFIG = KAFKA_CONFIG | {"enable.auto.commit": False, "auto.offset.reset": "earliest"}

_batches = itertools.count()


def retry(w: Workload, call: Callable[[float], None]) -> None:
    """Repeats a step of a transaction while that is safe. Other errors end the producer."""
    while w.running:
        try:
            return call(5)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def _new_producer(w: Workload, name: str) -> Producer:
    """Usually fences its predecessor. With a new id, only the timeout ends what that left open."""
    transactional_id = name if random.random() < 0.7 else f"{name}-{uuid.uuid4()}"
    config = {
        "transactional.id": transactional_id,
        "transaction.timeout.ms": 10000,
        "compression.type": random.choice(["none", "gzip", "snappy", "lz4", "zstd"]),
    }
    producer = Producer(KAFKA_CONFIG | config)
    retry(w, producer.init_transactions)
    return producer


def _finish(w: Workload, producer: Producer, doomed: bool) -> bool:
    """Commits, aborts or abandons the transaction. Returns whether the producer can go on."""
    if not doomed:
        retry(w, producer.commit_transaction)
        w.history.counts["transactions committed"] += 1
        return True
    # After the short wait, a fault leaves batches in flight or between retries. librdkafka drops
    # those at the abort, and its next transaction may reuse their sequence numbers.
    unfinished = producer.flush(random.choice([0.3, 5]))
    if unfinished:
        w.history.counts["transactions ended during a retry"] += 1
    if random.random() < 0.05:
        w.history.counts["transactions abandoned"] += 1
        return False
    retry(w, producer.abort_transaction)
    w.history.counts["transactions aborted"] += 1
    return True


def clerk(w: Workload) -> None:
    """Writes batches of orders, until its producer fails."""
    with contextlib.suppress(KafkaException):
        producer = _new_producer(w, "clerk")
        while w.writing:
            batch, size, doomed = next(_batches), random.randint(1, 6), random.random() < 0.25
            producer.begin_transaction()
            for item in range(size):
                source, target = random.sample(range(ACCOUNTS), 2)
                order = Entry(batch, item, size, source, target, random.randint(1, 99), doomed)
                producer.produce(ORDERS, order.encode(), partition=random.randrange(PARTITIONS))
            if not _finish(w, producer, doomed):
                return
            if not doomed:
                w.ledger.committed.add(batch)
            time.sleep(max(0.15, w.rest_seconds / 4))


def _receive(w: Workload, consumer: Consumer, source: str) -> tuple[Log, int, Entry] | None:
    message = consumer.poll(0.1)
    if message is None or message.error():
        return None
    log, offset, value = Log.of(message), message.offset(), message.value()
    assert offset is not None and value is not None
    return log, offset, w.ledger.observe(source, log, offset, json.loads(value))


def kafka_teller(w: Workload, name: str) -> None:
    """Books orders for a while, as a member with either group protocol."""
    classic: dict[str, Any] = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
    protocol = random.choice([classic, {"group.protocol": "consumer"}])
    consumer = Consumer(READER_CONFIG | protocol | {"group.id": KAFKA_TELLERS})
    held: dict[int, list[tuple[int, Entry]]] = {}  # offsets and orders by partition

    def revoked(_: Consumer, partitions: list[TopicPartition]) -> None:
        for p in partitions:
            held.pop(p.partition, None)

    with contextlib.suppress(KafkaException), contextlib.closing(consumer):
        producer = _new_producer(w, name)
        consumer.subscribe([ORDERS], on_revoke=revoked)
        leave = now() + random.uniform(20, 60)
        while w.running and now() < leave:
            book_at, before = now() + 0.3, w.history.snapshot()
            while now() < book_at:
                if received := _receive(w, consumer, "orders (Kafka)"):
                    log, offset, order = received
                    source = f"delivered to {name} with {protocol}"
                    w.history.check_floor(before, KAFKA_TELLERS, log, offset, source)
                    held.setdefault(log.partition, []).append((offset, order))
            if not held:
                continue
            doomed = random.random() < 0.2
            producer.begin_transaction()
            for _, order in itertools.chain(*held.values()):
                for topic, key, entry in order.bookings(KAFKA_TELLERS, doomed):
                    producer.produce(topic, entry.encode(), key)
            offsets = [TopicPartition(ORDERS, p, orders[-1][0] + 1) for p, orders in held.items()]
            group = consumer.consumer_group_metadata()
            retry(w, partial(producer.send_offsets_to_transaction, offsets, group))
            if not _finish(w, producer, doomed):
                return
            if not doomed:  # otherwise the next transaction books the same orders
                held.clear()


def http_teller(w: Workload, name: str) -> None:
    """Polls once and books the orders. It may drop the poll, give up early, or repeat late."""
    time.sleep(0.2)
    path = f"/consumer/poll?consumerId={name}&ack=none&wait=500ms&maxRecords=200"
    poll = w.cluster.http("POST", path, headers={"Accept": RECORDS_JSON})
    if poll.status == 409:
        options = f"group={HTTP_TELLERS}&topic={ORDERS}"
        w.cluster.http("PUT", f"/consumer/register?consumerId={name}&{options}&idleTimeout=10s")
    if poll.status != 200:
        return
    orders = [
        w.ledger.observe("orders (HTTP)", Log(ORDERS, item["partition"]), r["offset"], r["value"])
        for item in poll.body
        for r in item["records"]
    ]
    body = "\n".join(
        json.dumps({"topic": topic, "key": key, "value": entry._asdict()})
        for order in orders
        for topic, key, entry in order.bookings(HTTP_TELLERS, False)
    )
    request = f"/transactions?consumerId={name}&ack={poll.headers['Skein-Poll-Id']}", body
    if random.random() < 0.9:
        for _ in range(random.randint(1, 3)):
            if _post_transaction(w, *request) in (200, 202, 409):
                break
    if random.random() < 0.2:
        w.late_requests.append(request)
    if len(w.late_requests) > 3:
        _post_transaction(w, *w.late_requests.pop(0))


def _post_transaction(w: Workload, path: str, body: str) -> int:
    response = w.cluster.http("POST", path, body, {"Content-Type": RECORDS_JSON})
    w.history.counts[f"HTTP transactions with status {response.status}"] += 1
    if response.status not in (0, 200, 202, 409, 421, 429, 503, 504, 507):
        w.history.violate("a valid transaction was rejected", str(response))
    return response.status


def auditor(w: Workload) -> None:
    """Reads all committed records, from followers if the brokers have zones."""
    consumer = Consumer(READER_CONFIG | {"group.id": "unused", "client.rack": "c"})
    consumer.assign([TopicPartition(log.topic, log.partition, 0) for log in LOGS])
    while w.running:
        if received := _receive(w, consumer, "transfers (read_committed)"):
            w.ledger.audited.add(received[:2])


def _read_all(w: Workload) -> dict[tuple[Log, int], Entry]:
    return {
        (log, offset): w.ledger.observe("transfers (HTTP)", log, offset, value)
        for log in LOGS
        for offset, value in read_json(w, log).items()
    }


def _ends(isolation: str) -> dict[Log, int]:
    consumer = Consumer(READER_CONFIG | {"group.id": "unused", "isolation.level": isolation})
    ends = {}
    with contextlib.suppress(KafkaException), contextlib.closing(consumer):
        for log in LOGS:
            ends[log] = consumer.get_watermark_offsets(TopicPartition(*log), 5)[1]
    return ends


def check(w: Workload) -> None:
    """Waits for the tellers and for all open transactions, and reports what remains wrong."""
    faults: dict[str, str] = {}

    def settled() -> bool:
        faults.clear()
        faults.update(w.ledger.differences(_read_all(w)))
        if not faults:
            stable, ends = _ends("read_committed"), _ends("read_uncommitted")
            if stable != ends or len(ends) < len(LOGS):
                faults["a transaction hangs"] = f"stable offsets {stable}, ends {ends}"
        # A read is no snapshot, so every fault but a repeat may be gone in the next one.
        return not faults or any(kind.endswith("repeated") for kind in faults)

    eventually(settled, w.recovery_seconds)
    if not w.ledger.committed:
        faults["no recovery"] = "no order was committed"
    for kind, detail in faults.items():
        w.history.violate(kind, detail)
    w.history.counts["orders booked"] = sum(log.topic == ORDERS for log, _ in w.ledger.seen)
