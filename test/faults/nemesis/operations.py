"""Canaries for transactions, Kafka's groups, streams, dead letters and administration."""

import contextlib
import http.client
import itertools
import json
import socket
import struct
import time
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from urllib.parse import urlencode

from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer

from .canaries import DEFAULT_KAFKA_CONFIG, GROUP, PARTITIONS, QUEUE, TOPIC, Canaries
from .clock import await_tick, now
from .cluster import BINARY_PORT, HTTP_PORT
from .transfers import RECORDS_JSON, retry

DOOMED = "doomed"  # a topic, and the queue that dead-letters all of its jobs
INTERVAL_SECONDS = 1

# Operations of the binary protocol.
STARTUP, READY, PRODUCE, PRODUCED = 1, 2, 4, 5


def _frame(operation: int, body: bytes = b"") -> bytes:
    header = struct.pack(">BBHBI", 1, 0, 0, operation, len(body))
    return header + struct.pack(">I", zlib.crc32(header)) + body


class Operations:
    """Each client takes the name of its activity."""

    def __init__(self, canaries: Canaries) -> None:
        self.canaries = canaries
        self.w = canaries.w
        self.numbers = itertools.count()
        self.listed: set[str] = set()  # the ids of dead letters
        self.to_discard: list[str] = []
        self.w.create(DOOMED, PARTITIONS)

    def steps(self) -> list[Callable[[], None]]:
        by_partition: dict[str, Callable[[str], None]] = {
            "Kafka classic groups": partial(self._kafka_member, "classic"),
            "Kafka consumer groups": partial(self._kafka_member, "consumer"),
            "Kafka share groups": self._share_member,
            "group streams": self._stream,
            "dead letters": self._collect_dead_letters,
        }
        whole: dict[str, Callable[[str], None]] = {
            "HTTP transactions": self._http_transaction,
            "Kafka transactions": self._kafka_transactions,
            "binary writes": self._binary_writes,
            "discards": self._discard_dead_letters,
            "topic changes": self._change_topic,
            "queue status": partial(self._get, f"/queues/{QUEUE}"),
            "group status": partial(self._get, f"/groups/{GROUP}-explicit"),
            "schedule lists": partial(self._get, "/schedules"),
            "schema lists": partial(self._get, "/registry/subjects"),
        }
        # A lone worker would wait for the nack of one moving range after another.
        steps: list[Callable[[], None]] = [self._add_doomed_jobs, *[self._fail_jobs] * 3]
        for activity, client in (by_partition | whole).items():
            self.canaries.expect(activity, 1 if activity in whole else PARTITIONS)
            steps.append(partial(client, activity))
        return steps

    def _new_value(self) -> dict[str, Any]:
        return {"sent": now(), "id": f"operation-{next(self.numbers)}"}

    def _http_transaction(self, activity: str) -> None:
        value = self._new_value()
        records = [{"topic": TOPIC, "partition": p, "value": value} for p in range(PARTITIONS)]
        headers = {"Content-Type": RECORDS_JSON, "Idempotency-Key": value["id"]}
        while self.w.writing:
            await_tick(INTERVAL_SECONDS)
            response = self.canaries.http("POST", "/transactions", json.dumps(records), headers)
            if response.status == 200:
                self.canaries.count(activity)
                return

    def _kafka_transactions(self, activity: str) -> None:
        with contextlib.suppress(KafkaException):
            producer = Producer(DEFAULT_KAFKA_CONFIG | {"transactional.id": "canary"})
            retry(self.w, producer.init_transactions)
            while self.w.writing:
                value = json.dumps(self._new_value())
                producer.begin_transaction()
                for partition in range(PARTITIONS):
                    producer.produce(TOPIC, value, partition=partition)
                retry(self.w, producer.commit_transaction)
                self.canaries.count(activity)
                await_tick(INTERVAL_SECONDS)

    def _binary_writes(self, activity: str) -> None:
        """The protocol cannot name a partition, so a success is a write to each of several keys."""
        await_tick(INTERVAL_SECONDS)
        value = json.dumps({"sent": now()}).encode()
        message = bytes([len(TOPIC)]) + TOPIC.encode() + struct.pack(">I", len(value)) + value
        writes = [_frame(PRODUCE, bytes([1, key]) + message) for key in b"abcdefghijkl"]
        expected = _frame(READY) + _frame(PRODUCED) * len(writes)
        with (
            contextlib.suppress(OSError),
            socket.create_connection((self.canaries.pick_host(), BINARY_PORT), 6) as connection,
            connection.makefile("rb") as stream,
        ):
            connection.sendall(_frame(STARTUP) + b"".join(writes))
            responses = stream.read(len(expected))
            if responses == expected:
                self.canaries.count(activity)

    def _kafka_member(self, protocol: str, activity: str) -> None:
        config = {"group.id": f"{GROUP}-{protocol}", "group.protocol": protocol}
        with contextlib.closing(Consumer(DEFAULT_KAFKA_CONFIG | config)) as consumer:
            consumer.subscribe([DOOMED])
            while self.w.writing:
                messages = consumer.consume(1000, 0.3)
                for partition in {m.partition() or 0 for m in messages if not m.error()}:
                    self.canaries.count(activity, partition)

    def _share_member(self, activity: str) -> None:
        config = DEFAULT_KAFKA_CONFIG | {"group.id": f"{GROUP}-share"}
        with contextlib.suppress(KafkaException), ShareConsumer(config) as consumer:
            consumer.subscribe([DOOMED])
            while self.w.writing:
                time.sleep(0.05)
                messages = consumer.poll(INTERVAL_SECONDS)
                for partition in {m.partition() or 0 for m in messages if not m.error()}:
                    self.canaries.count(activity, partition)

    def _stream(self, activity: str) -> None:
        time.sleep(INTERVAL_SECONDS)
        connection = http.client.HTTPConnection(self.canaries.pick_host(), HTTP_PORT, timeout=6)
        member = f"group={GROUP}-stream&consumerId=canary-stream"
        with (
            contextlib.suppress(OSError, http.client.HTTPException),
            contextlib.closing(connection),
        ):
            connection.request("GET", f"/v1/topic/{DOOMED}/stream?{member}&from=latest")
            next_ack = 0.0
            for line in connection.getresponse():
                if not self.w.writing:
                    return
                if line.startswith(b"event: skipped"):
                    self.w.history.violate("a stream skipped records", member)
                if line.startswith(b"data:") and line.endswith(b"\n"):
                    self.canaries.count(activity, json.loads(line[5:])["partition"])
                if line.startswith(b"id:") and line.endswith(b"\n") and time.monotonic() > next_ack:
                    ack = f"consumerId=canary-stream&ack={line[3:].strip().decode()}"
                    self.canaries.http("POST", f"/consumer/commit?{ack}")
                    next_ack = time.monotonic() + INTERVAL_SECONDS

    def _add_doomed_jobs(self) -> None:
        await_tick(INTERVAL_SECONDS)
        writes = [{"partition": p, "record": {"value": p}} for p in range(PARTITIONS)]
        self.canaries.http("POST", f"/topic/{DOOMED}/writes", json.dumps(writes))

    def _fail_jobs(self) -> None:
        time.sleep(0.3)
        path = f"/queues/{DOOMED}"
        jobs = self.canaries.http("POST", f"{path}/receive?topic={DOOMED}&wait=1s&maxRecords=100")
        if jobs.status == 200:
            receipts = [job["receipt"] for job in jobs.body]
            self.canaries.http("POST", f"{path}/nack", {"receipts": receipts, "dead": True})

    def _collect_dead_letters(self, activity: str) -> None:
        """A letter counts for its job's partition when it is first listed."""
        time.sleep(INTERVAL_SECONDS / 2)
        for letter in self._list_dead_letters():
            if letter["id"] not in self.listed:
                self.listed.add(letter["id"])
                self.to_discard.append(letter["id"])
                self.canaries.count(activity, letter["partition"])

    def _list_dead_letters(self) -> Iterator[dict[str, Any]]:
        for page in self._pages("GET", "dead-letters"):
            yield from page["letters"]

    def _pages(
        self, method: str, route: str, body: dict[str, Any] | None = None
    ) -> Iterator[dict[str, Any]]:
        """Follows the cursor, which a broker returns after two seconds of work."""
        query = ""
        while self.w.writing:
            response = self.canaries.http(method, f"/queues/{DOOMED}/{route}{query}", body)
            if response.status != 200:
                return
            yield response.body
            if "next" not in response.body:
                return
            query = "?" + urlencode({"after": response.body["next"]})

    def _discard_dead_letters(self, activity: str) -> None:
        time.sleep(INTERVAL_SECONDS / 2)
        ids = self.to_discard[:100]
        if not ids:
            return
        for page in self._pages("POST", "dead-letters/discard", {"ids": ids}):
            is_last = "next" not in page
            if is_last:
                del self.to_discard[: len(ids)]
            if is_last or page["discarded"] > 0:
                self.canaries.count(activity)

    def _change_topic(self, activity: str) -> None:
        await_tick(INTERVAL_SECONDS)
        config = {"retentionMs": 86_400_000 + next(self.numbers)}
        response = self.canaries.http("PATCH", f"/topics/{DOOMED}", {"config": config})
        if response.status == 200:
            self.canaries.count(activity)

    def _get(self, path: str, activity: str) -> None:
        time.sleep(INTERVAL_SECONDS)
        response = self.canaries.http("GET", path)
        if response.status == 200:
            self.canaries.count(activity)
