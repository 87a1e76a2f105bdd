"""The scenario in which ranges move, and the copy of their history never finishes.

In production a copy takes hours. Here the brokers copy at the lowest possible rate, so that every
client meets leaders that lack the history. Each move starts from the state that the last one left.
"""

import json
import os
import signal
import time
from collections.abc import Callable
from functools import partial

from .canaries import PARTITIONS, Canaries
from .clock import now, say
from .cluster import HOSTS
from .history import Log
from .progress import Progress
from .workload import Workload

SLOWEST_COPY = {"SKEIN_REPAIR_RATE": "1KiB", "SKEIN_DRAIN_RATE": "1KiB"}
BALLAST_BYTES = 16 << 10  # of incompressible data, for each partition and move

# A short absence is made up at full speed. This topic, which no client reads, makes it a long one.
BULK, BULK_BYTES = "bulk", 512 << 10

READY = "/healthz/ready"

Leaders = dict[Log, int | None]


class Moves(Progress):
    def __init__(self, w: Workload, canaries: Canaries, seed: int, topics: list[str]) -> None:
        super().__init__(w, canaries, seed)
        w.create(BULK, PARTITIONS)
        self.topics = topics
        self.move_began = 0.0  # in seconds since the first move began

    def run(self, seconds: float) -> None:
        """Holds the result of each move for the given time."""
        absent, replaced = self.rng.sample(range(3), 2)
        moves: list[tuple[str, Callable[[], Leaders]]] = [
            ("downtime", partial(self._restart, absent, wipe=False)),
            ("new-disk", partial(self._restart, replaced, wipe=True)),
        ]
        self.rng.shuffle(moves)
        moves += [(f"scale-to-{size}", partial(self._scale, size)) for size in (4, 6, 3)]

        self._begin("unfinished-copy")
        for name, move in moves:
            self.fault = name
            self.reported.clear()
            before = move()
            self._await_leaders(set(range(self.cluster.size)))
            if name == "scale-to-3":  # no later move would cover its last steps
                self._await_none("ranges to join", lambda: len(self._status("ranges")) - 3)
            self._hold(seconds)
            self._check_unfinished(before)
            ended = self._elapsed()
            self._check_pauses(self.move_began)
            self._report_pauses(self.move_began)
            self.move_began = ended

    def release_copies(self) -> None:
        """Restarts the brokers with the default rates, so that the replicas can be verified."""
        for name in SLOWEST_COPY:
            del self.cluster.settings[name]
        brokers = list(self.cluster.processes)
        for i in brokers:
            self.cluster.send(i, signal.SIGKILL)
        self.cluster.revive(brokers)

    def _restart(self, victim: int, wipe: bool) -> Leaders:
        """Returns the leaders during the victim's absence."""
        say(f"{self.fault} at broker {victim}")
        self.canaries.avoided_host = HOSTS[victim]
        self.cluster.send(victim, signal.SIGKILL)
        self._await_leaders(set(range(self.cluster.size)) - {victim})
        self._add_ballast()
        before = self._leaders()
        if wipe:
            self.cluster.wipe(victim)
        else:
            self._add_bulk()
        self.cluster.revive([victim])
        self._await_none("not ready", lambda: self.cluster.probe(victim, READY).status != 200)
        self.canaries.avoided_host = ""
        return before

    def _scale(self, size: int) -> Leaders:
        """Returns the leaders before the change."""
        self._add_ballast()
        before = self._leaders()
        say(f"scaling from {self.cluster.size} to {size} brokers")
        self.cluster.resize(size)
        return before

    def _add_ballast(self) -> None:
        """A failed write is not repeated, since _check_unfinished finds a lack of ballast."""
        for topic in self.topics:
            writes = []
            for partition in range(PARTITIONS):
                value = {"sent": now(), "ballast": os.urandom(BALLAST_BYTES).hex()}
                writes.append({"partition": partition, "record": {"value": value}})
            self.canaries.http("POST", f"/topic/{topic}/writes", json.dumps(writes))

    def _add_bulk(self) -> None:
        for partition in range(PARTITIONS):
            path = f"/topic/{BULK}/messages?partition={partition}&split=none"
            self.cluster.http("POST", path, os.urandom(BULK_BYTES), host=self.canaries.pick_host())

    def _await_leaders(self, brokers: set[int]) -> None:
        def misplaced() -> set[int]:
            self._check_pauses(self.move_began)
            return brokers ^ {r["generation"]["leader"] for r in self._status("ranges")}

        self._await_none("brokers that should gain or lose their ranges", misplaced)

    def _hold(self, seconds: float) -> None:
        end = now() + seconds
        while now() < end:
            time.sleep(1)
            self._check_pauses(self.move_began)

    def _leaders(self) -> Leaders:
        leaders: Leaders = {}
        for topic in self.topics:
            response = self.canaries.http("GET", f"/topics/{topic}")
            for log in response.body["logs"] if response.status == 200 else []:
                leaders[Log(topic, log["partition"])] = log["leader"]
        return leaders

    def _incomplete_logs(self, broker: int) -> set[Log]:
        response = self.canaries.http("GET", f"/brokers/{broker}/logs?limit=10000")
        return {
            Log(replica["name"], replica["log"]["partition"])
            for replica in (response.body["logs"] if response.status == 200 else [])
            if replica["lacks"] > 0 and not replica.get("positions")
        }

    def _check_unfinished(self, before: Leaders) -> None:
        """Each topic must have a partition that has moved to a leader that still lacks records."""
        after = self._leaders()
        moved = {log for log in before.keys() & after.keys() if before[log] != after[log]}
        unfinished: set[Log] = set()
        for broker in range(self.cluster.size):
            unfinished |= {
                log for log in moved & self._incomplete_logs(broker) if after[log] == broker
            }
        say(f"{len(moved)} partitions moved, and the leaders of {len(unfinished)} lack records")
        untested = set(self.topics) - {log.topic for log in unfinished}
        if untested:
            self._violate("the copy was not held", f"no new leader lacks {sorted(untested)}")
