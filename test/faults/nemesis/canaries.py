"""Clients that use every partition of one topic at a steady rate, and record their successes.

The HTTP clients avoid the impaired broker, as they would behind a load balancer. The Kafka clients
stay connected to it and keep librdkafka's timeouts, so the brokers must send them elsewhere.
"""

import bisect
import itertools
import json
import math
import random
import time
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Message,
    Producer,
    TopicPartition,
)

from . import kafka_wire, sqs
from .clock import now
from .cluster import HTTP_PORT, POLARSTREAMS_PORT, Response
from .history import Log
from .transfers import RECORDS_JSON
from .workload import KAFKA_CONFIG, Workload

TOPIC, GROUP, QUEUE = "canaries", "canary-group", "canary-queue"
PARTITIONS = 12  # some in every range of up to six brokers
INTERVAL_SECONDS = 0.5

# An SQS queue has one partition, so several queues stand in for the partitions.
SQS_QUEUES = [f"canary-{i}" + ".fifo" * (i % 2) for i in range(6)]

HTTP_WRITES, KAFKA_WRITES = "HTTP writes", "Kafka writes"
HTTP_READS, KAFKA_READS = "HTTP reads", "Kafka reads"
POLLS, IMPLICIT_POLLS = "group polls", "implicit polls"
COMMITS, JOBS, SQS_JOBS = "Kafka commits", "jobs", "SQS jobs"
ACTIVITIES = (
    HTTP_WRITES,
    KAFKA_WRITES,
    HTTP_READS,
    KAFKA_READS,
    POLLS,
    IMPLICIT_POLLS,
    COMMITS,
    JOBS,
    SQS_JOBS,
)

DEFAULT_KAFKA_CONFIG = {
    name: KAFKA_CONFIG[name]
    for name in ("bootstrap.servers", "log_level", "metadata.recovery.strategy")
}


class Pause(NamedTuple):
    """The time between two successes of one activity on one partition."""

    seconds: float
    end: float
    activity: str
    partition: int


class Canaries:
    """Each record's value is the time at which it was sent."""

    def __init__(self, w: Workload, interval_seconds: float = INTERVAL_SECONDS) -> None:
        self.w = w
        self.interval_seconds = interval_seconds
        self.avoided_host = ""
        self.padding = ""  # enlarges the records that are written over HTTP
        self.idempotent = False  # whether those writes have an idempotency key
        self.next_write = [0.0] * PARTITIONS
        self.max_age_seconds = math.inf  # an older record does not count as a success
        self.successes: dict[tuple[str, int], list[float]] = {}
        w.create(TOPIC, PARTITIONS)

    def steps(self) -> list[Callable[[], None]]:
        """Returns the clients. Each is to be repeated in a thread of its own."""
        for activity in ACTIVITIES:
            self.expect(activity, len(SQS_QUEUES) if activity == SQS_JOBS else PARTITIONS)
        for queue in SQS_QUEUES:
            sqs.create_queue(self.w, queue)
        return [
            *(partial(self._write_and_read, p) for p in range(PARTITIONS)),
            self._kafka_write,
            self._kafka_read,
            *(partial(self._kafka_commit, p) for p in range(PARTITIONS)),
            partial(self._poll, IMPLICIT_POLLS, "implicit"),
            *self.group_and_queue_steps(),
            *(partial(self._run_sqs_job, i) for i in range(len(SQS_QUEUES))),
        ]

    def group_and_queue_steps(self) -> list[Callable[[], None]]:
        """Returns the part of steps whose group and queue other canaries inspect."""
        self.expect(POLLS)
        self.expect(JOBS)
        return [partial(self._poll, POLLS, "explicit"), *[self._work] * 3]

    def expect(self, activity: str, partitions: int = PARTITIONS) -> None:
        """Adds an activity, whose client calls count."""
        for partition in range(partitions):
            self.successes[activity, partition] = []

    def count(self, activity: str, partition: int = 0) -> None:
        bisect.insort(self.successes[activity, partition], now())

    def pauses(self, since: float, ending_after: float) -> list[Pause]:
        """Includes the pauses that have not ended yet."""
        pauses = []
        for (activity, partition), successes in self.successes.items():
            first = bisect.bisect(successes, ending_after)
            previous = successes[first - 1] if first else since
            times = [max(since, previous), *successes[first:], now()]
            for start, end in itertools.pairwise(times):
                if end > ending_after:
                    pauses.append(Pause(end - start, end, activity, partition))
        return pauses

    def idle(self, since: float) -> list[tuple[str, int]]:
        """Returns the activities and partitions without a success."""
        return [key for key, times in self.successes.items() if max(times, default=0) < since]

    def http(
        self,
        method: str,
        path: str,
        body: dict[str, Any] | str | None = None,
        headers: dict[str, str] | None = None,
        port: int = HTTP_PORT,
    ) -> Response:
        """Sends a request to a healthy broker. Logs it if it fails or is slow."""
        cluster = self.w.cluster
        host = self.pick_host()
        accept = RECORDS_JSON if path.startswith("/consumer/poll") else "application/json"
        began = now()
        response = cluster.http(method, path, body, headers or {"Accept": accept}, host, port)
        seconds = now() - began
        if response.status not in (200, 204) or seconds > 2:
            outcome = f"{response.status} after {seconds:.1f} s: {str(response.body)[:400]}"
            with open(cluster.root / "canaries.log", "a") as log:
                print(f"{time.strftime('%T')} {host} {path} {outcome}", file=log)
        return response

    def pick_host(self) -> str:
        return random.choice(self._hosts())

    def _hosts(self) -> list[str]:
        return [host for host in self.w.cluster.hosts() if host != self.avoided_host]

    def _succeeded(self, activity: str, partition: int, value: dict[str, float]) -> None:
        if now() - value["sent"] < self.max_age_seconds:
            self.count(activity, partition)

    def _write_and_read(self, partition: int) -> None:
        time.sleep(max(0, self.next_write[partition] - now()))
        self.next_write[partition] = now() + self.interval_seconds
        value: dict[str, Any] = {"sent": now(), "padding": self.padding}
        headers = {"Accept": "application/json"}
        if self.idempotent:  # a new leader must then read the latest records before it writes
            headers["Idempotency-Key"] = f"{partition}-{value['sent']}"
        write = self.http("POST", f"/topic/{TOPIC}/messages?partition={partition}", value, headers)
        if write.status != 200:
            return
        self._succeeded(HTTP_WRITES, partition, value)
        query = f"offset={write.body[0]['offset']}&maxRecords=1&wait=1s"
        read = self.http("GET", f"/topic/{TOPIC}/partitions/{partition}/records?{query}")
        if read.status == 200 and read.body["records"]:
            self._succeeded(HTTP_READS, partition, read.body["records"][0]["value"])

    def _kafka_result(self, activity: str, error: KafkaError | None, message: Message) -> None:
        if not error:
            self._succeeded(activity, message.partition() or 0, json.loads(message.value() or ""))

    def _kafka_write(self) -> None:
        producer = Producer(DEFAULT_KAFKA_CONFIG | {"enable.idempotence": True})
        delivered = partial(self._kafka_result, KAFKA_WRITES)
        while self.w.writing:
            value = json.dumps({"sent": now()})
            for partition in range(PARTITIONS):
                producer.produce(TOPIC, value, partition=partition, on_delivery=delivered)
            next_write = now() + self.interval_seconds
            while now() < next_write:
                producer.poll(0.1)

    def _kafka_read(self) -> None:
        config = {"group.id": "unused", "enable.auto.commit": False}
        consumer = Consumer(DEFAULT_KAFKA_CONFIG | config)
        consumer.assign([TopicPartition(TOPIC, p, OFFSET_BEGINNING) for p in range(PARTITIONS)])
        while self.w.writing:
            for message in consumer.consume(1000, 0.2):
                self._kafka_result(KAFKA_READS, message.error(), message)
        consumer.close()

    def _kafka_commit(self, partition: int) -> None:
        """Each partition has a group of its own, which spreads the coordinators over the ranges."""
        group, log = f"{GROUP}-{partition}", Log(TOPIC, partition)
        for host in self._hosts():
            while self.w.writing and kafka_wire.commit(host, group, log, 0):
                self.count(COMMITS, partition)
                time.sleep(2 * INTERVAL_SECONDS)
        time.sleep(INTERVAL_SECONDS)

    def _poll(self, activity: str, ack_mode: str) -> None:
        """An explicit poll counts once it is committed. An implicit one commits the one before."""
        time.sleep(self.interval_seconds / 10)
        member = f"consumerId=canary-{ack_mode}"
        port = HTTP_PORT if ack_mode == "explicit" else POLARSTREAMS_PORT
        ack = "&ack=none" if ack_mode == "explicit" else ""
        poll = self.http("POST", f"/consumer/poll?{member}{ack}&wait=1s", port=port)
        if poll.status == 409:
            options = f"group={GROUP}-{ack_mode}&topic={TOPIC}&from=earliest"
            self.http("PUT", f"/consumer/register?{member}&{options}", port=port)
        if poll.status != 200:
            return
        if ack_mode == "explicit":
            path = f"/consumer/commit?{member}&ack={poll.headers['Skein-Poll-Id']}"
            if self.http("POST", path).status != 204:
                return
        for item in poll.body:
            self._succeeded(activity, item["partition"], item["records"][-1]["value"])

    def _work(self) -> None:
        """A job counts once it is acknowledged."""
        time.sleep(0.3 * self.interval_seconds)
        jobs = self.http("POST", f"/queues/{QUEUE}/receive?topic={TOPIC}&wait=1s&maxRecords=1000")
        if jobs.status != 200:
            return
        receipts = [job["receipt"] for job in jobs.body]
        if self.http("POST", f"/queues/{QUEUE}/ack", {"receipts": receipts}).status == 204:
            for job in jobs.body:
                self._succeeded(JOBS, job["partition"], job["value"])

    def _run_sqs_job(self, index: int) -> None:
        """Sends a message, and deletes those that it then receives. Each deletion counts."""
        queue = SQS_QUEUES[index]

        def call(operation: str, request: dict[str, Any]) -> dict[str, Any]:
            response = self.http("POST", "/", sqs.url(queue) | request, sqs.headers(operation))
            return dict(response.body) if response.status == 200 else {}

        time.sleep(INTERVAL_SECONDS)
        sent = now()
        message = {"MessageBody": json.dumps({"sent": sent})}
        if queue.endswith(".fifo"):  # in its own group, a lost delivery delays no other message
            message |= {"MessageGroupId": str(sent), "MessageDeduplicationId": str(sent)}
        if not call("SendMessage", message):
            return
        received = call("ReceiveMessage", {"MaxNumberOfMessages": 10, "WaitTimeSeconds": 1})
        jobs = received.get("Messages", [])
        if not jobs:
            return
        entries = [{"Id": str(i), "ReceiptHandle": j["ReceiptHandle"]} for i, j in enumerate(jobs)]
        for deleted in call("DeleteMessageBatch", {"Entries": entries}).get("Successful", []):
            self._succeeded(SQS_JOBS, index, json.loads(jobs[int(deleted["Id"])]["Body"]))
        time.sleep(INTERVAL_SECONDS)
