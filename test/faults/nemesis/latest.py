"""A queue that runs only the latest job of each key, while jobs arrive faster than they run."""

import itertools
import random
import time
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

from .clock import eventually, now
from .cluster import Response
from .history import Log
from .jobs import TRANSIENT
from .readers import read_json
from .workload import Workload

NAME = "changes"  # of the topic and the queue
QUEUE = f"/queues/{NAME}"
PARTITIONS, LEASE_SECONDS = 3, 2
BUSY_KEYS = 3
JOBS_PER_KEY = 12  # so that keys get their last jobs during the faults too
SETTINGS = {
    "topics": [NAME],
    "ordering": "latest",
    "lease": f"{LEASE_SECONDS}s",
    "maxDeliveries": 0,
    "retryDelay": "200ms",
}


@dataclass
class Run:
    """One delivery. Its lease is known to last from `received` to `held_until`."""

    offset: int
    asked: float
    received: float
    held_until: float
    ack_sent: bool = False


class Latest:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.numbers = itertools.count()
        self.runs: dict[str, list[Run]] = defaultdict(list)  # by key
        w.create(NAME, PARTITIONS)
        if not eventually(lambda: w.cluster.http("PUT", QUEUE, SETTINGS).status in (200, 201), 60):
            raise SystemExit(f"queue {NAME} could not be created")

    def produce(self) -> None:
        key = str(next(self.numbers) // JOBS_PER_KEY + random.randrange(BUSY_KEYS))
        delay = "&delay=1s" if random.random() < 0.1 else ""
        path = f"/topic/{NAME}/messages?partitionKey={key}{delay}"
        self.w.cluster.http("POST", path, {"key": key})
        time.sleep(0.08)

    def _post(self, path: str) -> Response:
        response = self.w.cluster.http("POST", QUEUE + path)
        if response.status not in (200, 204, *TRANSIENT):
            self.w.history.violate("a valid job request was rejected", f"{path}: {response}")
        return response

    def work(self) -> None:
        """Acknowledges most jobs after a while. It nacks or postpones some, and abandons a few."""
        asked = now()
        response = self._post(f"/receive?topic={NAME}&wait=200ms&maxRecords=3")
        received = now()
        leased = []
        for record in response.body if response.status == 200 else []:
            run = Run(record["offset"], asked, received, asked + LEASE_SECONDS)
            leased.append((run, record["receipt"]))
            with self.w.history.lock:
                self.runs[record["key"]].append(run)
        time.sleep(random.uniform(0.1, 0.5))
        for run, receipt in leased:
            fate = random.random()
            if fate < 0.05:
                continue
            run.held_until = min(run.held_until, now())
            if fate < 0.15:
                self._post(f"/nack?receipt={receipt}")
            elif fate < 0.25:
                self._post(f"/nack?count=false&delay=300ms&receipt={receipt}")
            else:
                run.ack_sent = True
                self._post(f"/ack?receipt={receipt}")

    def _check_runs(self, key: str, runs: list[Run]) -> None:
        for a, b in itertools.permutations(runs, 2):
            if a.received <= b.received < min(a.held_until, b.held_until):
                self.w.history.violate("a key had two leases", f"{key}: {a} and {b}")
            if a.received < b.asked and b.offset < a.offset:
                self.w.history.violate("a replaced job came back", f"{key}: {b} after {a}")

    def check(self) -> None:
        counts: dict[str, int] = {}
        logs: list[dict[int, Any]] = []

        def has_drained() -> bool:
            status = self.w.cluster.http("GET", QUEUE)
            if status.status != 200:
                return False
            counts.update(status.body)
            return counts["backlog"] + counts["delayed"] == 0

        def counts_match() -> bool:
            logs[:] = [read_json(self.w, Log(NAME, p)) for p in range(PARTITIONS)]
            return counts["acked"] + counts["replaced"] == sum(map(len, logs))

        if not eventually(lambda: has_drained() and counts_match(), self.w.recovery_seconds):
            self.w.history.violate("a job was neither acked nor replaced", str(counts))
            return
        self.w.history.counts["replaced jobs"] = counts["replaced"]
        last = {log[offset]["key"]: offset for log in logs for offset in sorted(log)}
        for key, offset in last.items():
            runs = self.runs[key]
            self._check_runs(key, runs)
            if not any(run.offset == offset and run.ack_sent for run in runs):
                self.w.history.violate("the last job of a key did not run", f"{key} at {offset}")
