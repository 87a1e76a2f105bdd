"""What a member tells its log and the cluster about calls that are slow or fail, and outages."""

import threading
import time
from collections.abc import Iterable, Mapping, Sequence

from .._calls import given, short_reason
from .._cluster import log
from .._errors import SkeinError
from .buffer import TopicPartition
from .retries import Retry
from .turn import Turn

_LONG_CALL_SECONDS = 30
_BLOCKED_SECONDS = 10
"""How long a call runs before the cluster learns of it."""
_MAX_BLOCKED = 32
_MAX_NAMED_PARTITIONS = 20
_OUTAGE_LOG_INTERVAL = 10

Blocked = list[dict[str, object]]
"""The records that hold up their partitions, as a heartbeat reports them."""


def log_if_long(name: str, turn: Turn, now: float) -> None:
    """Log a long call, and again whenever its duration has doubled."""
    seconds = now - turn.since
    if seconds < max(_LONG_CALL_SECONDS, 2 * (turn.logged_at - turn.since)):
        return
    batch = turn.batch
    record = turn.record
    if batch is None or record is None:  # it has just returned
        return
    turn.logged_at = now
    detail = f" in a batch of {batch.handling}" if batch.handling > 1 else ""
    location = turn.location()
    where = f". It is at {location}" if location else ""
    text = "%s: record %s has been running for %.0fs%s; its partition waits%s"
    log.warning(text, name, record.id, seconds, detail, where)


def blocked_records(
    retries: Mapping[TopicPartition, Retry], turns: Iterable[Turn], now: float
) -> Blocked:
    """Return the longest blocked first. retries has those of the partitions' next records."""
    blocked = {key: retry for key, retry in retries.items() if retry.error}
    started = {}
    for turn in turns:
        if turn.batch is None or turn.record is None or turn.since > now:
            continue
        key = turn.partition.key
        started[key] = turn.record.attempts
        if key not in blocked and now - turn.since >= _BLOCKED_SECONDS:
            blocked[key] = Retry(
                turn.record.offset,
                since=turn.since,
                records=turn.batch.handling,
                location=turn.location(),
            )
    longest = sorted(blocked.items(), key=lambda item: item[1].since)[:_MAX_BLOCKED]
    return [
        given(
            {
                **key._asdict(),
                "offset": retry.offset,
                "records": retry.records,
                "attempts": started.get(key, retry.failures),
                "elapsedMs": round((now - retry.since) * 1000),
                "error": short_reason(retry.error) or None,
                "location": retry.location,
            }
        )
        for key, retry in longest
    ]


def log_assignment(name: str, partitions: Sequence[TopicPartition]) -> None:
    if not partitions:
        log.info("%s: assigned no partitions", name)
        return
    names = ", ".join(map(str, partitions[:_MAX_NAMED_PARTITIONS]))
    if len(partitions) > _MAX_NAMED_PARTITIONS:
        names += f" and {len(partitions) - _MAX_NAMED_PARTITIONS} more"
    noun = "partition" if len(partitions) == 1 else "partitions"
    log.info("%s: assigned %d %s: %s", name, len(partitions), noun, names)


class Outage:
    """Logs that a consumer's loops are retrying, and that all of them have recovered."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._lock = threading.Lock()
        self._failing: set[str] = set()
        self._since: float | None = None  # of an outage that was logged
        self._quiet_until = 0.0

    def tolerate(self, loop: str, error: SkeinError) -> None:
        """Raise an error that would persist."""
        if not error.transient:
            raise error
        now = time.monotonic()
        with self._lock:
            self._failing.add(loop)
            if now < self._quiet_until:
                return
            self._quiet_until = now + _OUTAGE_LOG_INTERVAL
            self._since = self._since or now
        log.warning("%s: retrying: %s", self._name, error)

    def succeeded(self, loop: str) -> None:
        with self._lock:
            self._failing.discard(loop)
            if self._failing or self._since is None:
                return
            seconds = time.monotonic() - self._since
            self._since = None
        log.info("%s: recovered after %.0fs", self._name, seconds)
