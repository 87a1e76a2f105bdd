"""Committed offsets and users, as values that one client overwrites and reads back."""

import itertools
import random
import time
from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field

from . import kafka_wire
from .clock import eventually
from .cluster import ADMIN, basic_auth
from .history import Log
from .workload import QUIET, QUIET_PARTITIONS, QUIET_RECORDS, Workload

GROUPS = 15  # of each kind
LIVE_USERS = 5


@dataclass
class Register:
    """A write with an unknown outcome may take effect at any later time, or never."""

    acknowledged: Hashable = None
    in_doubt: set[Hashable] = field(default_factory=set)

    def written(self, value: Hashable, acknowledged: bool) -> None:
        if acknowledged:
            self.acknowledged = value
        else:
            self.in_doubt.add(value)

    def allows(self, value: Hashable) -> bool:
        return value == self.acknowledged or value in self.in_doubt

    def check(self, w: Workload, kind: str, value: Hashable, source: str) -> None:
        w.history.counts[f"{kind} checks"] += 1
        if not self.allows(value):
            w.history.violate(f"a {kind} changed by itself", f"{source}: {value}, expected {self}")


class Offsets:
    """Visits many groups in turn, so that a rollback is seen before the next commit hides it."""

    def __init__(self, w: Workload) -> None:
        self.w = w
        self.registers: dict[str, Register] = defaultdict(Register)
        self.turns = {kind: itertools.count(GROUPS) for kind in ("native", "kafka")}
        for i in range(GROUPS):
            w.create_native_group(f"native-{i}")
            self.registers[f"native-{i}"].written(0, True)

    def move_native(self) -> None:
        turn = next(self.turns["native"])
        self._visit_native(turn % GROUPS, turn // GROUPS % QUIET_RECORDS)
        time.sleep(0.1)

    def move_kafka(self) -> None:
        turn = next(self.turns["kafka"])
        self._visit_kafka(turn % GROUPS, turn // GROUPS % QUIET_RECORDS)
        time.sleep(0.1)

    def check(self) -> None:
        def visit_all() -> bool:
            visits = itertools.product((self._visit_native, self._visit_kafka), range(GROUPS))
            return all(visit(i, QUIET_RECORDS) for visit, i in visits)

        if not eventually(visit_all, self.w.recovery_seconds):
            self.w.history.violate("no recovery", "a group's offset cannot be read")

    def _visit_native(self, i: int, offset: int) -> bool:
        """A seek reports the offset that it replaces. Returns whether that was checked."""
        group = f"native-{i}"
        seek = {"topic": QUIET, "partition": i % QUIET_PARTITIONS, "to": "offset", "offset": offset}
        response = self.w.cluster.http("POST", f"/groups/{group}/seek", seek)
        if acknowledged := response.status == 200:
            [change] = response.body["positions"]
            # A broker that repeats the seek at a new leader finds its own first attempt.
            if change["from"] != offset:
                source = f"{group} at {response.host}"
                self.registers[group].check(self.w, "native group's offset", change["from"], source)
        self.registers[group].written(offset, acknowledged)
        return acknowledged

    def _visit_kafka(self, i: int, offset: int) -> bool:
        """Commits at the first broker that acts as the coordinator. Returns whether one did."""
        group, log = f"kafka-{i}", Log(QUIET, i % QUIET_PARTITIONS)
        register, hosts = self.registers[group], self.w.cluster.hosts()
        for host in random.sample(hosts, len(hosts)):
            if (stored := kafka_wire.committed_offsets(host, group, [log]).get(log)) is not None:
                value = None if stored < 0 else stored
                register.check(self.w, "Kafka group's offset", value, f"{group} at {host}")
                register.written(offset, kafka_wire.commit(host, group, log, offset))
                return True
        return False


def _password(user: str) -> str:
    return f"password of {user}"


class Users:
    """Creates users under new names, and deletes the oldest. A register holds a password."""

    def __init__(self, w: Workload) -> None:
        self.w = w
        self.registers: dict[str, Register] = {}

    def change(self) -> None:
        live = [name for name, register in self.registers.items() if register.acknowledged]
        if len(live) > LIVE_USERS:
            status = self.w.cluster.http("DELETE", f"/users/{live[0]}", headers=ADMIN).status
            if status == 404:  # right only if an earlier deletion succeeded
                self.registers[live[0]].check(self.w, "user", None, live[0])
            self.registers[live[0]].written(None, status in (204, 404))
        else:
            name = f"user-{len(self.registers)}"
            body = {"password": _password(name)}
            status = self.w.cluster.http("PUT", f"/users/{name}", body, ADMIN).status
            self.registers.setdefault(name, Register()).written(body["password"], status == 204)
        time.sleep(0.7)

    def check(self) -> None:
        """Lists the users only now, because a broker that is cut off serves its old copy."""
        if not eventually(lambda: not self._differences(), 30):
            self.w.history.violate("a user changed by itself", self._differences())
        for name, register in self.registers.items():
            if register.acknowledged and not register.in_doubt:
                self._check_login(name, str(register.acknowledged))

    def _differences(self) -> str:
        response = self.w.cluster.http("GET", "/users", headers=ADMIN)
        if response.status != 200:
            return str(response)
        listed = {user["name"]: _password(user["name"]) for user in response.body["users"]}
        self.w.history.counts["user checks"] += len(self.registers)
        wrong = {n: r for n, r in self.registers.items() if not r.allows(listed.get(n))}
        return f"{response.host} lists {sorted(listed)}, expected {wrong}" if wrong else ""

    def _check_login(self, name: str, password: str) -> None:
        def logs_in() -> bool:
            login = basic_auth(name, password)
            return self.w.cluster.http("GET", "/whoami", headers=login).status == 200

        if not eventually(logs_in, 15):
            self.w.history.violate("a user cannot log in", name)
