"""Canaries whose results depend on a partition's history: keyed writes, and lookups of old ones."""

import random
import time
from collections import Counter
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any, NamedTuple

from . import kafka_wire
from .canaries import GROUP, PARTITIONS, POLLS, QUEUE, TOPIC, Canaries
from .clock import await_tick, eventually, now
from .history import Log
from .readers import read_json

KEYED_WRITES = "keyed writes"
INTERVAL_SECONDS = 2
REST_SECONDS = 0.3  # between a write and the time by which it is looked up


class Write(NamedTuple):
    """An acknowledged write. Other clients write to the same partition."""

    log: Log
    value: dict[str, Any]
    offset: int
    job: str
    previous_offset: int  # of the keyed write before it
    unix_ms: int  # a time between the two

    def time(self) -> str:
        moment = datetime.fromtimestamp(self.unix_ms / 1000, UTC)
        return moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")


class Lookups:
    """Each lookup takes a random earlier write, and reports whether it got a response."""

    def __init__(self, canaries: Canaries) -> None:
        self.canaries = canaries
        self.w = canaries.w
        self.writes: list[list[Write]] = [[] for _ in range(PARTITIONS)]
        self.leaders: dict[Log, str] = {}  # the hosts that last served a Kafka request

    def steps(self) -> list[Callable[[], None]]:
        lookups: dict[str, Callable[[Write], bool]] = {
            "repeated writes": self._repeat,
            "HTTP time lookups": self._read_by_time,
            "seeks by time": self._seek_by_time,
            "job lookups": self._get_job,
            "Kafka time lookups": partial(self._at_leader, self._list_offset),
            "Kafka reads of history": partial(self._at_leader, self._fetch),
        }
        self.canaries.expect(KEYED_WRITES)
        steps: list[Callable[[], None]] = [partial(self._write, p) for p in range(PARTITIONS)]
        for activity, lookup in lookups.items():
            self.canaries.expect(activity)
            steps += [partial(self._look_up, activity, lookup, p) for p in range(PARTITIONS)]
        return steps

    def check(self) -> None:
        """Every record with an id is stored once, and each keyed write where its receipt said."""
        for partition, writes in enumerate(self.writes):
            self._check_log(Log(TOPIC, partition), list(writes))

    def _check_log(self, log: Log, writes: list[Write]) -> None:
        stored: dict[int, Any] = {}

        def read_all() -> bool:
            stored.update(read_json(self.w, log))
            return all(write.offset in stored for write in writes)

        eventually(read_all, 5)  # an open transaction hides the last writes
        copies = Counter(value["id"] for value in stored.values() if "id" in value)
        repeated = [key for key, count in copies.items() if count > 1]
        lost = [write.offset for write in writes if stored.get(write.offset) != write.value]
        if repeated or lost:
            detail = f"{log} repeats {repeated[:5]} and lacks {lost[:5]}"
            self.w.history.violate("a keyed write is not stored once", detail)

    def _post(self, log: Log, value: dict[str, Any]) -> dict[str, Any]:
        """Returns the receipt, which is empty after a failure."""
        path = f"/topic/{log.topic}/messages?partition={log.partition}"
        headers = {"Idempotency-Key": value["id"], "Accept": "application/json"}
        response = self.canaries.http("POST", path, value, headers)
        return dict(response.body[0]) if response.status == 200 else {}

    def _write(self, partition: int) -> None:
        log = Log(TOPIC, partition)
        writes = self.writes[partition]
        previous_offset = writes[-1].offset if writes else -1
        time.sleep(REST_SECONDS)
        unix_ms = int(time.time() * 1000)
        time.sleep(REST_SECONDS)
        await_tick(1)
        value = {"sent": now(), "id": f"keyed-{partition}-{len(writes)}"}
        while self.w.writing:
            receipt = self._post(log, value)
            if receipt:
                offset = receipt["offset"]
                writes.append(Write(log, value, offset, receipt["id"], previous_offset, unix_ms))
                self.canaries.count(KEYED_WRITES, partition)
                return
            time.sleep(REST_SECONDS)

    def _look_up(self, activity: str, lookup: Callable[[Write], bool], partition: int) -> None:
        """Keeps to one write until it succeeds, so that recent writes cannot hide old ones."""
        time.sleep(INTERVAL_SECONDS * random.uniform(0.8, 1))
        if not self.writes[partition]:
            return
        write = random.choice(self.writes[partition])
        while self.w.writing:
            responded = lookup(write)
            if responded:
                self.canaries.count(activity, partition)
                return
            time.sleep(0.3)

    def _repeat(self, write: Write) -> bool:
        receipt = self._post(write.log, write.value)
        if receipt and receipt["offset"] != write.offset:
            self.w.history.violate("a repeated write got another offset", f"{write}: {receipt}")
        return bool(receipt)

    def _check_time(self, source: str, write: Write, offset: int) -> None:
        if not write.previous_offset < offset <= write.offset:
            self.w.history.violate(f"{source} by time is wrong", f"offset {offset} for {write}")

    def _read_by_time(self, write: Write) -> bool:
        clock = random.choice(["append", "record"])
        path = f"/topic/{TOPIC}/partitions/{write.log.partition}/records"
        page = self.canaries.http("GET", f"{path}?time={write.time()}&clock={clock}&maxRecords=1")
        if page.status != 200 or not page.body["records"]:
            return False
        self._check_time("an HTTP read", write, page.body["records"][0]["offset"])
        return True

    def _seek_by_time(self, write: Write) -> bool:
        seek = write.log._asdict() | {"to": "time", "time": write.time(), "dryRun": True}
        response = self.canaries.http("POST", f"/groups/{GROUP}-explicit/seek", seek)
        if response.status == 400 and self.canaries.successes[POLLS, write.log.partition]:
            self.w.history.violate("a valid seek was rejected", str(response.body))
        if response.status != 200:
            return False
        change = response.body["positions"][0]  # the group may be behind that time
        self._check_time("a seek", write, change.get("requested", change["to"]))
        return True

    def _get_job(self, write: Write) -> bool:
        response = self.canaries.http("GET", f"/queues/{QUEUE}/jobs/{write.job}")
        if response.status != 200:
            return False
        if response.body["record"]["value"] != write.value:
            self.w.history.violate("a job has another record", f"{write}: {response.body}")
        return True

    def _at_leader(self, lookup: Callable[[str, Write], bool], write: Write) -> bool:
        last = self.leaders.get(write.log)
        for host in sorted(self.w.cluster.running_hosts(), key=lambda host: host != last):
            responded = lookup(host, write)
            if responded:
                self.leaders[write.log] = host
                return True
        return False

    def _list_offset(self, host: str, write: Write) -> bool:
        offsets = kafka_wire.list_offsets(host, [write.log], write.unix_ms)
        if offsets:
            self._check_time("ListOffsets", write, offsets[write.log])
        return bool(offsets)

    def _fetch(self, host: str, write: Write) -> bool:
        offsets = kafka_wire.fetch_batch(host, write.log, write.offset)
        if offsets and write.offset not in offsets:
            self.w.history.violate("a fetch skipped records", f"{offsets} for {write}")
        return bool(offsets)
