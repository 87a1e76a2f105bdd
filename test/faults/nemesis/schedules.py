"""Schedules, whose ticks must each be written once, except those that an outage swallows."""

import itertools
import random
import sys
import time
from collections import Counter, defaultdict
from datetime import datetime
from typing import Any, NamedTuple

from .clock import eventually
from .workload import Workload

TOPIC, PARTITIONS = "ticks", 6
GRACE_SECONDS = 5  # a tick that starts later may be merged with the following ones
RETRY_SECONDS = 5  # how long a failing schedule may take to notice a recovery

# Seconds between ticks by name. There are enough names to involve most coordinators.
PERIODS = {f"every-{i}": 1 + i % 3 for i in range(12)} | {"cron": 60}


class Tick(NamedTuple):
    at: float  # Unix time, like written
    written: float
    job_id: str


def _definition(name: str) -> dict[str, Any]:
    timing = {"cron": "* * * * *"} if name == "cron" else {"every": f"{PERIODS[name]}s"}
    key = name if list(PERIODS).index(name) % 2 else None
    return {"topic": TOPIC, "key": key, "value": name, **timing}


def _seconds(text: str) -> float:
    return datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


class Schedules:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.first: dict[str, float] = {}  # a tick that precedes all faults or is the first one
        self.reported: set[tuple[str, float, str]] = set()  # name, last run and its job id
        w.create(TOPIC, PARTITIONS)
        for name in PERIODS:
            self._create(name)

    def put_again(self) -> None:
        """Repeats a definition, as a starting application does. That must not move any tick."""
        name = random.choice(list(PERIODS))
        response = self.w.cluster.http("PUT", f"/schedules/{name}", _definition(name))
        if response.status == 201:
            self.w.history.violate("a schedule vanished", name)
        elif response.status == 200 and "lastRun" in response.body:
            status = response.body
            self.reported.add((name, _seconds(status["lastRun"]), status["lastJobId"]))
        time.sleep(0.3)

    def check(self) -> None:
        recovered = time.time()
        ticks: dict[str, list[Tick]] = {}
        read_at = recovered

        def behind() -> list[str]:
            nonlocal read_at
            read_at = time.time()
            ticks.clear()
            ticks.update(self._read())
            last = {n: max((t.at for t in ticks.get(n, [])), default=0) for n in PERIODS}
            due = {n: max(last[n] + period, self.first[n]) for n, period in PERIODS.items()}
            return [name for name in PERIODS if due[name] <= recovered]

        if not eventually(lambda: not behind(), self.w.recovery_seconds):
            self.w.history.violate("no recovery", f"schedules are behind: {behind()}")
            return
        for name in PERIODS:
            self._check_ticks(name, sorted(ticks.get(name, [])), read_at)
        stored = {(name, t.at, t.job_id) for name, own in ticks.items() for t in own}
        if lost := self.reported - stored:
            self.w.history.violate("a reported run is not stored", str(sorted(lost)[:3]))

    def _create(self, name: str) -> None:
        def created() -> bool:
            response = self.w.cluster.http("PUT", f"/schedules/{name}", _definition(name))
            if response.status not in (200, 201):
                return False
            self.first[name] = _seconds(response.body["nextRun"])
            return True

        if not eventually(created, 60):
            sys.exit(f"schedule {name} could not be created")

    def _check_ticks(self, name: str, ticks: list[Tick], read_at: float) -> None:
        history, period, first = self.w.history, PERIODS[name], self.first[name]
        history.counts["ticks"] += len(ticks)
        if twice := [at for at, n in Counter(t.at for t in ticks).items() if n > 1]:
            history.violate("a tick was written twice", f"{name}: {twice[:5]}")
        if wrong := [t for t in ticks if (t.at - first) % period or t.written < t.at]:
            history.violate("a tick is early or out of phase", f"{name}: {wrong[:3]}")
        start = Tick(first - period, 0, "")
        for before, tick in itertools.pairwise([start, *(t for t in ticks if t.at >= first)]):
            # The predecessor of such a tick may be in a partition that had already been read.
            if tick.written > read_at:
                break
            missed = before.at + period
            if tick.at <= missed:
                continue
            history.counts["ticks that stand for missed ones"] += 1
            if not self._is_excused(missed, tick):
                history.violate("a tick was missed", f"{name}: {missed} up to {tick}")

    def _is_excused(self, missed: float, substitute: Tick) -> bool:
        """Whether the ticks from missed on were overdue, and only because of faults."""
        if substitute.written - missed <= GRACE_SECONDS:
            return False
        outages = self.w.history.outages
        slack = GRACE_SECONDS + RETRY_SECONDS
        return all(
            any(began - GRACE_SECONDS <= at <= ended + slack for began, ended in outages)
            for at in (missed, substitute.at)
        )

    def _read(self) -> dict[str, list[Tick]]:
        """Returns the ticks by schedule, or none if a request fails."""
        ticks: dict[str, list[Tick]] = defaultdict(list)
        for partition in range(PARTITIONS):
            path, offset = f"/topic/{TOPIC}/partitions/{partition}/records", 0
            while True:
                page = self.w.cluster.http("GET", f"{path}?offset={offset}")
                if page.status != 200:
                    return {}
                for r in page.body["records"]:
                    at = _seconds(dict(r["headers"])["skein-scheduled-at"])
                    job_id = f"{TOPIC}:{partition}:{r['offset']}:{r['timestamp']}"
                    ticks[r["value"]].append(Tick(at, r["timestamp"] / 1000, job_id))
                if page.body["next"] == offset:
                    break
                offset = page.body["next"]
        return ticks
