"""An operator cancels the jobs of a key-ordered queue while its workers receive them."""

import random
import time
from collections import defaultdict
from dataclasses import dataclass

from .clock import eventually, now
from .cluster import Response
from .jobs import TRANSIENT
from .workload import Workload

NAME = "reminders"  # of the topic and the queue
QUEUE = f"/queues/{NAME}"
KEYS = 6  # so few that many jobs are blocked
SETTINGS = {
    "topics": [NAME],
    "ordering": "key",
    "lease": "2s",
    "maxDeliveries": 0,
    "retryDelay": "200ms",
}


@dataclass
class Job:
    """What the clients know of a job whose id they have."""

    id: str
    key: str
    offset: int
    ack_sent: bool = False
    acked: bool = False
    cancel_sent: bool = False
    canceled_at: float | None = None  # when the first confirmation arrived

    def possible_outcomes(self) -> set[str]:
        outcomes = {"acked"} if self.ack_sent else set()
        if self.cancel_sent:
            outcomes.add("canceled")
        if self.acked:
            outcomes &= {"acked"}
        if self.canceled_at is not None:
            outcomes &= {"canceled"}
        return outcomes


class Cancels:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.jobs: dict[str, Job] = {}
        self.by_key: dict[str, list[Job]] = defaultdict(list)
        w.create(NAME, 3)
        if not eventually(lambda: w.cluster.http("PUT", QUEUE, SETTINGS).status in (200, 201), 60):
            raise SystemExit(f"queue {NAME} could not be created")

    def _job(self, job_id: str, key: str) -> Job:
        with self.w.history.lock:
            if job_id not in self.jobs:
                self.jobs[job_id] = Job(job_id, key, int(job_id.split(":")[2]))
                self.by_key[key].append(self.jobs[job_id])
            return self.jobs[job_id]

    def _request(self, method: str, path: str) -> Response:
        response = self.w.cluster.http(method, QUEUE + path)
        if response.status not in (200, 204, *TRANSIENT):
            self.w.history.violate("a valid job request was rejected", f"{path}: {response}")
        return response

    def operate(self) -> None:
        """Produces a job, looks up a recent one, and sometimes cancels that."""
        key = str(random.randrange(KEYS))
        delay = "&delay=1s" if random.random() < 0.1 else ""
        path = f"/topic/{NAME}/messages?partitionKey={key}{delay}"
        response = self.w.cluster.http("POST", path, {}, {"Accept": "application/json"})
        if response.status == 200:
            self._job(response.body[0]["id"], key)
        with self.w.history.lock:
            recent = list(self.jobs.values())[-5:]
        if recent:
            job = random.choice(recent)
            state = self._look_up(job)
            if state and random.random() < 0.6:
                self._cancel(job, state)
        time.sleep(0.08)

    def _look_up(self, job: Job) -> str | None:
        has_ended = job.acked or job.canceled_at is not None
        response = self._request("GET", f"/jobs/{job.id}")
        if response.status != 200:
            return None
        state: str = response.body["state"]
        is_finished = state in ("acked", "canceled", "dead", "settled")
        if (is_finished or has_ended) and state not in job.possible_outcomes():
            self.w.history.violate("a job has a wrong state", f"{job} is {state}")
        return state

    def _cancel(self, job: Job, state: str) -> None:
        job.cancel_sent = True
        force = random.choice(["true", "false"])
        if self._request("POST", f"/jobs/{job.id}/cancel?force={force}").status == 200:
            job.canceled_at = job.canceled_at or now()
            self.w.history.counts[f"cancels of {state} jobs"] += 1

    def work(self) -> None:
        """Acknowledges most jobs after a while. It nacks some, and abandons a few."""
        asked = now()
        response = self._request("POST", f"/receive?topic={NAME}&wait=200ms&maxRecords=3")
        jobs = []
        for record in response.body if response.status == 200 else []:
            job = self._job(record["id"], record["key"])
            self._check_delivery(job, asked)
            jobs.append((job, record["receipt"]))
        time.sleep(random.uniform(0.05, 0.3))
        for job, receipt in jobs:
            fate = random.random()
            if fate < 0.2:
                self._request("POST", f"/nack?receipt={receipt}")
            elif fate < 0.97:
                job.ack_sent = True
                if self._request("POST", f"/ack?receipt={receipt}").status == 204:
                    job.acked = True

    def _check_delivery(self, job: Job, asked: float) -> None:
        if job.canceled_at is not None and job.canceled_at < asked:
            self.w.history.violate("a job was delivered after its confirmed cancel", str(job))
        for other in list(self.by_key[job.key]):
            if other.offset < job.offset and not other.ack_sent and not other.cancel_sent:
                self.w.history.violate("a job overtook its key", f"{job} passed {other}")

    def _list(self, state: str) -> set[str] | None:
        ids: set[str] = set()
        after = ""
        while True:
            response = self._request("GET", f"/jobs?limit=1000{state}{after}")
            if response.status != 200:
                return None
            ids |= {job["id"] for job in response.body["jobs"]}
            if "next" not in response.body:
                return ids
            after = f"&after={response.body['next']}"

    def check(self) -> None:
        outcomes: dict[str, str] = {}

        def has_drained() -> bool:
            if self._list("") != set():
                return False
            for state in ("acked", "canceled"):
                ids = self._list(f"&state={state}")
                if ids is None:
                    return False
                outcomes.update(dict.fromkeys(ids, state))
            return True

        if not eventually(has_drained, self.w.recovery_seconds):
            self.w.history.violate("a queue does not drain", NAME)
            return
        for job in list(self.jobs.values()):
            outcome = outcomes.get(job.id)
            if outcome not in job.possible_outcomes():
                self.w.history.violate("a job has a wrong outcome", f"{job} is {outcome}")
