"""Work queues: HTTP and Kafka workers share one queue, and transactions serve another."""

import contextlib
import itertools
import json
import random
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from .clock import eventually, now
from .cluster import Response
from .history import Log
from .readers import read_json
from .workload import KAFKA_CONFIG, Workload

TOPIC, RESULTS, LETTERS, PARTITIONS = "jobs", "job-results", "job-letters", 3
WORKERS, BOOKERS = "workers", "bookers"
LEASE_SECONDS, DELAY_SECONDS, KEYS = 3, 1, 40
SETTINGS = {"topics": [TOPIC], "from": "earliest", "lease": f"{LEASE_SECONDS}s", "maxDeliveries": 0}
TRANSIENT = (0, 409, 421, 429, 503, 504, 507)


@dataclass
class Job:
    """What the clients know of one job of the shared queue."""

    key: str
    not_before: float
    offset: int | None = None  # once it is known to be stored
    ended_by: int = 0  # the highest delivery for which an ack or a rejection was sent
    acked_by: int = 0  # ended_by, as of the first confirmation
    acked_at: float = float("inf")
    leases: dict[int, float] = field(default_factory=dict)  # deadlines, by delivery


def is_poison(number: int) -> bool:
    return number % 25 == 24


class Jobs:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.numbers = itertools.count()
        self.jobs: dict[int, Job] = {}
        self.unended: dict[str, set[int]] = defaultdict(set)  # by key
        for name in (TOPIC, RESULTS, LETTERS):
            w.create(name, PARTITIONS)
        ordered = {"ordering": "key", "retryDelay": "100ms", "deadLetterTopic": LETTERS}
        for name, settings in ((WORKERS, SETTINGS | ordered), (BOOKERS, SETTINGS)):
            self._create(name, settings)

    def _create(self, name: str, settings: dict[str, Any]) -> None:
        if not eventually(
            lambda: self.w.cluster.http("PUT", f"/queues/{name}", settings).status in (200, 201), 60
        ):
            raise SystemExit(f"queue {name} could not be created")

    def produce(self) -> None:
        """Sends each job once, so that its number identifies a record."""
        number, key, delayed = (
            next(self.numbers),
            str(random.randrange(KEYS)),
            random.random() < 0.1,
        )
        job = self.jobs[number] = Job(key, now() + DELAY_SECONDS * delayed)
        query = f"partitionKey={key}" + f"&delay={DELAY_SECONDS}s" * delayed
        path, headers = f"/topic/{TOPIC}/messages?{query}", {"Accept": "application/json"}
        response = self.w.cluster.http("POST", path, {"job": number}, headers)
        if response.status == 200:
            with self.w.history.lock:
                job.offset = response.body[0]["offset"]
                self.unended[key].add(number)
        time.sleep(0.08)

    def _delivered(self, number: int, offset: int, delivery: int, asked: float) -> Job:
        """Checks a delivery whose request was sent after the time asked."""
        job, violate = self.jobs[number], self.w.history.violate
        what = f"job {number} at offset {offset}, delivery {delivery}"
        with self.w.history.lock:
            if asked > job.acked_at or 0 < job.acked_by < delivery:
                violate("a job was delivered after its confirmed ack", what)
            if any(earlier < delivery and now() < end for earlier, end in job.leases.items()):
                violate("a job was delivered within a lease", what)
            if now() < job.not_before:
                violate("a job was delivered before its delay", what)
            unended = self.unended[job.key]
            unended -= {n for n in unended if self.jobs[n].ended_by}
            if any((self.jobs[n].offset or 0) < offset for n in unended):
                violate("a job overtook its key", what)
        return job

    def _confirmed(self, job: Job) -> None:
        with self.w.history.lock:
            job.acked_by, job.acked_at = job.acked_by or job.ended_by, min(job.acked_at, now())

    def _post(self, path: str, body: dict[str, Any] | str | None = None) -> Response:
        response = self.w.cluster.http("POST", path, body)
        if response.status not in (200, 202, 204, *TRANSIENT):
            self.w.history.violate("a valid queue request was rejected", f"{path}: {response}")
        return response

    def _receive(self, queue: str) -> list[dict[str, Any]]:
        query = f"topic={TOPIC}&wait=1s&maxRecords={random.choice([1, 10])}"
        response = self._post(f"/queues/{queue}/receive?{query}")
        if response.status not in (200, 204):
            time.sleep(0.3)
        return list(response.body) if response.status == 200 else []

    def http_worker(self) -> None:
        """Acknowledges most jobs. It nacks some, and abandons a few."""
        asked = now()
        for r in self._receive(WORKERS):
            number, delivery, fate = r["value"]["job"], r["deliveries"], random.random()
            job = self._delivered(number, r["offset"], delivery, asked)
            self.w.history.counts["jobs (HTTP)"] += 1
            if fate < 0.03:
                with self.w.history.lock:
                    job.leases[delivery] = asked + LEASE_SECONDS
                continue
            if fate < 0.15:
                self._post(f"/queues/{WORKERS}/nack?receipt={r['receipt']}")
                continue
            job.ended_by = max(job.ended_by, delivery)
            verb = "nack?dead=true&" if is_poison(number) else "ack?"
            for _ in range(random.randint(1, 3)):
                if self._post(f"/queues/{WORKERS}/{verb}receipt={r['receipt']}").status == 204:
                    self._confirmed(job)

    def kafka_worker(self) -> None:
        """Works for a while. Its client may have fetched a record before it is polled."""
        config = {"group.id": WORKERS, "share.acknowledgement.mode": "explicit"}
        leave = now() + random.uniform(10, 30)
        with contextlib.suppress(KafkaException), ShareConsumer(KAFKA_CONFIG | config) as consumer:
            consumer.subscribe([TOPIC])
            while self.w.running and now() < leave:
                ended: dict[int | None, list[Job]] = defaultdict(list)  # by partition
                for message in consumer.poll(0.3):
                    number, delivery = (
                        json.loads(message.value() or "")["job"],
                        message.delivery_count() or 0,
                    )
                    job = self._delivered(number, message.offset() or 0, delivery, 0)
                    self.w.history.counts["jobs (Kafka)"] += 1
                    if random.random() < 0.1:
                        consumer.acknowledge(message, AcknowledgeType.RELEASE)
                        continue
                    job.ended_by = max(job.ended_by, delivery)
                    ended[message.partition()].append(job)
                    verdict = (
                        AcknowledgeType.REJECT if is_poison(number) else AcknowledgeType.ACCEPT
                    )
                    consumer.acknowledge(message, verdict)
                for partition, error in consumer.commit_sync(5).items():
                    for job in [] if error else ended[partition.partition]:
                        self._confirmed(job)

    def book(self) -> None:
        """Writes one result for each job, in the transaction that acknowledges it."""
        if records := self._receive(BOOKERS):
            receipts = "".join(f"&receipt={r['receipt']}" for r in records)
            body = "\n".join(json.dumps({"topic": RESULTS, "value": r["value"]}) for r in records)
            for _ in range(random.choice([0, 1, 1, 1, 1, 2, 2, 3])):
                status = self._post(f"/transactions?queue={BOOKERS}{receipts}", body).status
                self.w.history.counts[f"queue transactions with status {status}"] += 1

    def _numbers(self, topic: str) -> Counter[int]:
        logs = [read_json(self.w, Log(topic, p)) for p in range(PARTITIONS)]
        return Counter(value["job"] for log in logs for value in log.values())

    def check(self) -> None:
        faults: dict[str, Any] = {}

        def complete() -> bool:
            faults.clear()
            for name in (WORKERS, BOOKERS):
                status = self.w.cluster.http("GET", f"/queues/{name}")
                if status.status != 200 or status.body["backlog"] + status.body["delayed"]:
                    faults["a queue does not drain"] = status.body
                    return False
            stored, results, letters = map(self._numbers, (TOPIC, RESULTS, LETTERS))
            produced = {n for n, job in self.jobs.items() if job.offset is not None}
            faults["a job is lost"] = produced - set(stored)
            faults["a job was settled without an ack"] = [
                n for n in stored if not self.jobs[n].ended_by
            ]
            faults["dead letters are wrong"] = set(filter(is_poison, stored)) ^ set(letters)
            faults["a job does not have exactly one result"] = (stored - results) + (
                results - stored
            )
            return not any(faults.values())

        if not eventually(complete, self.w.recovery_seconds):
            for kind, examples in faults.items():
                if examples:
                    self.w.history.violate(kind, str(examples)[:1500])
