"""Counts the elections of a cluster that has no fault, but too little CPU time."""

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from .clock import eventually, now, say
from .cluster import HOSTS
from .workload import Workload

CPU_SHARE = 0.06  # of one core, for each broker
PERIOD_SECONDS = 0.1  # as for a container's CPU limit
MAX_ELECTIONS = 3
TOPIC, HOT_TOPIC = "aged", "hot"
WORKERS, JOBS_PER_SECOND, READERS = 4, 13, 64


def _cpu_seconds(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # the id that clock_getcpuclockid(3) returns


@contextlib.contextmanager
def _repeating(steps: list[Callable[[], None]]) -> Iterator[None]:
    ended = threading.Event()

    def repeat(step: Callable[[], None]) -> None:
        while not ended.is_set():
            step()

    threads = [threading.Thread(target=repeat, args=[step], daemon=True) for step in steps]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        ended.set()
        for thread in threads:
            thread.join()


class Overload:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.cluster = w.cluster
        self.frozen: set[int] = set()
        self.leader = 0  # of HOT_TOPIC's only partition
        self.versions: dict[str, int] = {}  # the latest known generation of each range

    def run(self, seconds: float) -> None:
        self.w.create(TOPIC, 12)
        self.w.create(HOT_TOPIC, 1)
        for _ in range(200):
            self.cluster.http("POST", f"/topic/{HOT_TOPIC}/messages", {"v": os.urandom(2000).hex()})
        say("aging the queue's logs")
        with _repeating([self._run_job] * WORKERS):
            time.sleep(seconds / 5)

        with self._throttled(), _repeating([self._run_paced_job] * WORKERS):
            self._force_election()
            self._count_elections("after a forced one", "jobs", seconds)
        self._restart()  # so that the brokers forget that load
        with self._throttled(), _repeating([self._read] * READERS):
            self._count_elections("under readers", "reads", seconds)

    @contextlib.contextmanager
    def _throttled(self) -> Iterator[None]:
        """Stops each broker for as long as it has used more than its share."""
        pids = {i: process.pid for i, process in self.cluster.processes.items()}
        allowed = {i: _cpu_seconds(pid) for i, pid in pids.items()}

        def enforce() -> None:
            began = now()
            time.sleep(0.005)
            earned = CPU_SHARE * (now() - began)
            for i, pid in pids.items():
                used = _cpu_seconds(pid)
                allowed[i] = min(allowed[i] + earned, used + CPU_SHARE * PERIOD_SECONDS)
                runs = used < allowed[i] and i not in self.frozen
                self.cluster.send(i, signal.SIGCONT if runs else signal.SIGSTOP)

        with _repeating([enforce]):
            yield
        for i in pids:
            self.cluster.send(i, signal.SIGCONT)

    def _run_job(self) -> None:
        self.cluster.http("POST", f"/topic/{TOPIC}/messages", {"sent": now()})
        jobs = self.cluster.http("POST", f"/queues/{TOPIC}/receive?topic={TOPIC}&wait=1s")
        if jobs.status != 200:
            return
        receipts = [job["receipt"] for job in jobs.body]
        if self.cluster.http("POST", f"/queues/{TOPIC}/ack", {"receipts": receipts}).status == 204:
            self.w.history.counts["jobs"] += len(receipts)

    def _run_paced_job(self) -> None:
        due = now() + WORKERS / JOBS_PER_SECOND
        self._run_job()
        time.sleep(max(0, due - now()))

    def _read(self) -> None:
        path = f"/topic/{HOT_TOPIC}/partitions/0/records?offset=0&maxRecords=200"
        if self.cluster.http("GET", path, host=HOSTS[self.leader]).status == 200:
            self.w.history.counts["reads"] += 1
        else:
            time.sleep(0.1)

    def _observe(self) -> list[dict[str, Any]]:
        """Returns the open generations as a follower knows them, or none if it does not respond."""
        followers = set(range(self.cluster.size)) - self.frozen - {self.leader}
        status = self.cluster.http("GET", "/cluster", host=HOSTS[min(followers)])
        if status.status != 200:
            return []
        generations = [r["generation"] for r in status.body["ranges"]]
        self.leader = min(generations, key=lambda g: int(g["start"]))["leader"]
        for g in generations:
            self.versions[g["start"]] = max(g["version"], self.versions.get(g["start"], 0))
        return generations

    def _await_leaders(self, leaders: set[int]) -> None:
        if not eventually(lambda: {g["leader"] for g in self._observe()} == leaders, 120):
            self.w.history.violate("no recovery", f"the leaders are not {leaders}")

    def _force_election(self) -> None:
        self.frozen = {0}
        self._await_leaders(set(range(1, self.cluster.size)))
        self.frozen = set()

    def _restart(self) -> None:
        brokers = list(range(self.cluster.size))
        for i in brokers:
            self.cluster.send(i, signal.SIGKILL)
        self.cluster.revive(brokers)
        if not eventually(lambda: not self.cluster.problems(), 120):
            self.w.history.violate("no recovery", self.cluster.problems())
        self._await_leaders(set(brokers))

    def _count_elections(self, when: str, work: str, seconds: float) -> None:
        counts = self.w.history.counts
        counts[work] = 0
        before = sum(self.versions.values())
        end = now() + seconds
        while now() < end:
            time.sleep(1)
            self._observe()
        if not eventually(self._observe, 60) or not counts[work]:
            self.w.history.violate("no progress", f"{counts[work]} {work}, or no status")
        elections = sum(self.versions.values()) - before
        counts[f"elections {when}"] = elections
        say(f"{elections} elections {when}, and {counts[work]} {work}, in {seconds:.0f} s")
        if elections > MAX_ELECTIONS:
            self.w.history.violate("leaders keep moving", f"{elections} elections {when}")
