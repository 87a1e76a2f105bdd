"""Registers schemas, and checks that an id neither changes its meaning nor vanishes."""

import itertools
import json
import random
import time
from functools import partial

from .clock import eventually
from .workload import Workload


class Schemas:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.names: dict[int, str] = {}  # by id; each schema has a name and a subject of its own
        self.numbers = itertools.count()

    def register(self) -> None:
        name = f"S{next(self.numbers)}"
        schema = json.dumps({"type": "fixed", "name": name, "size": 1})
        path = f"/registry/subjects/{name}/versions"
        response = self.w.cluster.http("POST", path, {"schema": schema})
        if response.status == 200:
            self._observe(response.body["id"], name)
            self.w.history.counts["schemas registered"] += 1
        time.sleep(0.2)
        if ids := list(self.names):
            self._read(random.choice(ids[-10:] if random.random() < 0.5 else ids))

    def check(self) -> None:
        for schema_id in list(self.names):
            if not eventually(partial(self._read, schema_id), self.w.recovery_seconds):
                self.w.history.violate("no recovery", f"schema {schema_id} cannot be read")
                return

    def _read(self, schema_id: int) -> bool:
        """Returns whether the broker knew the answer."""
        response = self.w.cluster.http("GET", f"/registry/schemas/ids/{schema_id}")
        if response.status == 200:
            self._observe(schema_id, json.loads(response.body["schema"])["name"])
        elif response.status == 404:
            self.w.history.violate("a schema vanished", f"id {schema_id} at {response.host}")
        return response.status in (200, 404)

    def _observe(self, schema_id: int, name: str) -> None:
        self.w.history.counts["schema checks"] += 1
        if (first := self.names.setdefault(schema_id, name)) != name:
            self.w.history.violate("a schema id changed", f"{schema_id}: {first}, then {name}")
