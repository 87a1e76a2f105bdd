"""Warns when a declaration lowers a queue's limit, which an operator may have raised."""

import math
from contextlib import suppress
from dataclasses import replace
from typing import Any

from ._calls import Call, parse_duration
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import SkeinError
from ._http import Response
from ._session import Session

_LIMITS = ("maxDeliveries", "maxLeased", "maxPerKey", "maxRate")


def send_change(session: Session, call: Call[Any]) -> Response:
    """Send a request of a declaration. A PATCH that names a limit costs another request."""
    limits = [name for name in _LIMITS if f'"{name}"'.encode() in call.body]
    before = None
    if call.method == "PATCH" and limits:
        # A GET would wait for every partition's leader.
        dry_run = b'{"dryRun":true}'
        read = Call("PATCH", call.path, Response.json, body=dry_run, single_attempt=ATTEMPT_TIMEOUT)
        with suppress(SkeinError):  # a warning must not fail the declaration
            before = session.run(read)
    response: Response = session.run(replace(call, parse=lambda response: response))
    if before:
        for limit in limits:
            _compare(limit, before, response.json())
    return response


def _compare(limit: str, before: dict[str, Any], after: dict[str, Any]) -> None:
    old = before.get(limit)
    new = after.get(limit)
    if _capacity(limit, new) < _capacity(limit, old):
        text = "queue %s: the declaration lowered %s from %s to %s"
        log.warning(text, after["name"], limit, old, new)


def _capacity(limit: str, value: float | str | None) -> float:
    """Order the values of a limit. Brokers omit one that is unset."""
    if isinstance(value, str):
        jobs, period = value.split("/")
        return int(jobs) / parse_duration(period)
    if value is None or (value == 0 and limit == "maxDeliveries"):
        return math.inf
    return value
