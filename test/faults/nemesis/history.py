"""What the clients were told, and the checks that this is consistent."""

import contextlib
import threading
import time
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Message

from .clock import say

EVENTS = "events"  # gains partitions, and is read by both groups
TABLE = "table"  # is compacted
TRIMMED = "trimmed"  # loses its oldest records to DeleteRecords
TOMBSTONE_SECONDS = 4  # how long TABLE keeps a tombstone
MARGIN = 1_000_000  # the offsets that a partition skips after a power loss; no run writes as many


def dense(offset: int) -> int:
    """Returns the offset that a record would have without margins."""
    return offset % MARGIN


class Log(NamedTuple):
    topic: str
    partition: int

    def __repr__(self) -> str:
        return f"{self.topic}/{self.partition}"

    @staticmethod
    def of(message: Message) -> Log:
        return Log(message.topic() or "", message.partition() or 0)


class Record(NamedTuple):
    key: str
    identity: str  # "writer:sequence:checksum", or "" for a tombstone

    @staticmethod
    def of(key: str, value: bytes | None) -> Record:
        """Writers begin each value with "writer:sequence|"."""
        if value is None:
            return Record(key, "")
        label = value.split(b"|")[0].decode(errors="replace")
        return Record(key, f"{label}:{zlib.crc32(value)}")

    @staticmethod
    def from_json(record: dict[str, Any]) -> Record:
        value = record["value"]
        return Record.of(record.get("key") or "", None if value is None else str(value).encode())

    @staticmethod
    def from_kafka(message: Message) -> Record:
        return Record.of((message.key() or b"").decode(), message.value())


class Scan(NamedTuple):
    """One read of a compacted partition from its start."""

    log: Log
    seconds: float
    end: int
    offsets: set[int]


# A floor is a value that a client has seen and that no later response may go below. Floors are
# named after one of BOUNDS, or after a group for its committed offsets.
BOUNDS = ("end", "latest", "start")
Floors = dict[tuple[str, Log], int]


class History:
    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.counts = Counter[str]()
        self.violations = Counter[str]()
        self.floors: Floors = {}
        self.scans: list[Scan] = []
        # The records in receipts and in the responses to all readers, by offset.
        self.records: dict[Log, dict[int, Record]] = defaultdict(dict)
        # Records that librdkafka acknowledged without an offset, because a later batch succeeded.
        self.without_offset: dict[Log, set[Record]] = defaultdict(set)
        # The number of tombstones for a key that are sent but not acknowledged.
        self.tombstones_in_doubt = Counter[tuple[Log, str]]()
        self.processed: dict[tuple[str, Log], set[int]] = defaultdict(set)  # by group
        self.deletable: dict[Log, int] = defaultdict(int)  # the highest DeleteRecords requested
        self.outages: list[tuple[float, float]] = []  # from a fault to the recovery, in Unix time

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        began = time.time()
        yield
        self.outages.append((began, time.time()))

    def violate(self, kind: str, detail: str) -> None:
        self.violations[kind] += 1
        if self.violations[kind] <= 5:
            say(f"VIOLATION {kind}: {detail}")

    def save(self, path: Path) -> None:
        """Writes what the clients were told, with one fact on each line."""
        with self.lock, open(path, "w") as file:
            for began, ended in self.outages:
                print("outage", began, ended, file=file)
            for (name, log), floor in sorted(self.floors.items()):
                print("floor", name, log, floor, file=file)
            for log, records in sorted(self.records.items()):
                for offset, record in sorted(records.items()):
                    print("record", log, offset, *record, file=file)
            for log, unplaced in list(self.without_offset.items()):
                for record in sorted(unplaced):
                    print("record", log, "?", *record, file=file)
            for (group, log), offsets in list(self.processed.items()):
                print("processed", group, log, *sorted(offsets), file=file)

    def observe(self, source: str, log: Log, offset: int, record: Record) -> None:
        with self.lock:
            self.counts[source] += 1
            first = self.records[log].setdefault(offset, record)
            if first != record:
                detail = f"{log}@{offset}: {first}, then {record} ({source})"
                self.violate("two values at one offset", detail)
            self.raise_floor("end", log, offset + 1)

    def end(self, log: Log) -> int:
        """Returns the offset after the highest one that any client has seen."""
        return self.floors.get(("end", log), 0)

    def offsets(self, log: Log) -> list[int]:
        """Returns the offsets of the records that any client has seen, in order."""
        with self.lock:
            return sorted(self.records[log])

    def raise_floor(self, name: str, log: Log, value: int) -> None:
        with self.lock:
            self.floors[name, log] = max(self.floors.get((name, log), 0), value)

    def snapshot(self) -> Floors:
        """Returns the floors that a request sent from now on must respect."""
        with self.lock:
            return dict(self.floors)

    def check_floor(self, before: Floors, name: str, log: Log, value: int, source: str) -> None:
        self.counts[f"{name} checks"] += 1
        floor = before.get((name, log), 0)
        # A group's offsets at both ends of a margin mean the same.
        if value < floor and (name in BOUNDS or dense(value) != dense(floor)):
            detail = f"{log}: {value} after {before[name, log]} ({source})"
            self.violate(f"{name} went back", detail)

    def check_log(self, log: Log, start: int, final: dict[int, Record]) -> None:
        """Compares the last read of a partition with all that was acknowledged or read before."""
        with self.lock:
            last = {record.key: offset for offset, record in sorted(self.records[log].items())}
            self._check_nothing_lost(log, start, final, last)
            self._check_order(log)
            for scan in self.scans:
                if scan.log == log:
                    self._check_scan(scan, last)
            self.counts["records in the final read"] += len(final)
            self.counts["acknowledged without an offset"] += len(self.without_offset[log])

    def check_groups(self) -> None:
        for (group, log), offsets in list(self.processed.items()):
            processed = set(map(dense, offsets))
            if skipped := set(range(max(processed, default=0))) - processed:
                detail = f"{group} {log}: {len(skipped)} from {min(skipped)}"
                self.violate("a group skipped records", detail)

    def _check_nothing_lost(
        self, log: Log, start: int, final: dict[int, Record], last: dict[str, int]
    ) -> None:
        known = self.records[log]
        if log.topic == TABLE:
            needed = {offset for offset in last.values() if known[offset].identity}
        else:
            needed = {offset for offset in known if offset >= self.deletable[log]}
        if lost := sorted(needed - set(final)):
            detail = f"{log}: {len(lost)} from offset {lost[0]}, start {start}"
            # An unacknowledged tombstone may have been stored, and purged before anyone read it.
            if deleted := sum(self.tombstones_in_doubt[log, known[o].key] > 0 for o in lost):
                detail += f"; {deleted} have an unacknowledged tombstone"
            self.violate("lost records", detail)
        if log.topic == EVENTS and (absent := self.without_offset[log] - set(final.values())):
            self.violate("lost records", f"{log}: {absent}")

    def _check_order(self, log: Log) -> None:
        """Checks that each writer's records are stored once, and in the order of writing."""
        sequences: dict[str, int] = {}
        first_offsets: dict[str, int] = {}
        for offset, (_, identity) in sorted(self.records[log].items()):
            if not identity:
                continue
            writer, sequence, _ = identity.split(":")
            if first_offsets.setdefault(identity, offset) != offset:
                detail = f"{log}: {identity} at {first_offsets[identity]} and {offset}"
                self.violate(f"{writer} stored twice", detail)
            elif int(sequence) < sequences.get(writer, 0):
                detail = f"{log}@{offset}: {identity} after {sequences[writer]}"
                self.violate(f"{writer} reordered", detail)
            else:
                sequences[writer] = int(sequence)

    def _check_scan(self, scan: Scan, last: dict[str, int]) -> None:
        """Checks that a scan ended with each key's last value, unless that came after the scan."""
        known = self.records[scan.log]
        keys_with_value = {known[o].key for o in scan.offsets if known[o].identity}
        for key, offset in last.items():
            if offset in scan.offsets or offset >= scan.end:
                continue
            if known[offset].identity:
                self.violate("a scan missed the last value", f"{scan.log}@{offset}")
            elif key in keys_with_value and scan.seconds < TOMBSTONE_SECONDS:
                self.violate("a deleted key returned", f"{scan.log} {key}, deleted at {offset}")
