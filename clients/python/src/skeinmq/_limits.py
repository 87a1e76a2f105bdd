"""Warns when a declaration lowers a limit, which an operator may have raised to save a backlog."""

import math
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from ._calls import Call, parse_duration, segment
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import SkeinError
from ._http import Response
from ._session import Session

_RETENTION = ("retentionMs", "retentionBytes", "deleteRetentionMs", "minCompactionLagMs")
_DELIVERY = ("maxDeliveries", "maxLeased", "maxPerKey", "maxRate")
_LIMITS = (*_RETENTION, "retainUnsettled", "maxRecordBytes", *_DELIVERY)
_LOWERED = "%s %s: the declaration lowered %s from %s to %s"


@contextmanager
def watching_limits(session: Session, kind: str, name: str) -> Iterator[None]:
    """Compare a topic or queue before and after the block."""
    before = _describe(session, kind, name)
    yield
    after = _describe(session, kind, name)
    if not before or not after:
        return
    is_empty_topic = "logs" in before and not any(p["highWatermark"] for p in before["logs"])
    for limit in _LIMITS:
        is_first_setting = is_empty_topic and limit not in before["config"]  # as if auto-created
        old = before.get("effectiveConfig", before).get(limit)
        new = after.get("effectiveConfig", after).get(limit)
        if not is_first_setting and _capacity(limit, new) < _capacity(limit, old):
            log.warning(_LOWERED, kind, name, limit, old, new)


def _describe(session: Session, kind: str, name: str) -> dict[str, Any]:
    """Make one attempt, because a warning must not fail a declaration or hold it up."""
    call = Call("GET", f"/{kind}s/{segment(name)}", Response.json, single_attempt=ATTEMPT_TIMEOUT)
    try:
        return dict(session.run(call))
    except SkeinError:
        return {}


def _capacity(limit: str, value: float | str | None) -> float:
    """Order the values of a limit. Brokers omit one that is unset."""
    if limit == "retainUnsettled":
        return bool(value)
    if isinstance(value, str):
        jobs, period = value.split("/")
        return int(jobs) / parse_duration(period)
    if value is None or value < 0 or (value == 0 and limit == "maxDeliveries"):
        return math.inf
    return value
