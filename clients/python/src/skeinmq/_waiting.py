"""The requests of wait_job."""

import math
import time

from . import _manage
from ._calls import Call
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import SkeinError
from ._records import Duration, format_duration, to_seconds
from ._status import JobStatus

FINISHED = ("acked", "dead", "canceled", "replaced", "settled")

_WAIT = 30
"""Seconds for which a broker holds each request."""
_MIN_INTERVAL = 1
"""A broker may respond early."""
_LAST_RESPONSE_SECONDS = 1
"""How long after the caller's timeout a response may still arrive."""


class JobWait:
    """One call of wait_job. The client makes its requests, and sleeps between them."""

    def __init__(self, queue: str, job_id: str, timeout: Duration | None) -> None:
        self._queue = queue
        self._job_id = job_id
        self._timeout = math.inf if timeout is None else to_seconds("timeout", timeout)
        self._asked_at = time.monotonic()
        self._deadline = self._asked_at + self._timeout
        self._failure: SkeinError | None = None  # of the latest request
        self._warned = False

    def next_call(self) -> Call[JobStatus]:
        self._asked_at = time.monotonic()
        self._failure = None
        left = max(self._deadline - self._asked_at, 0)
        call = _manage.get_job(self._queue, self._job_id)
        call.wait = min(_WAIT, left)
        call.query["wait"] = format_duration("wait", call.wait)
        call.single_attempt = min(call.wait + ATTEMPT_TIMEOUT, left + _LAST_RESPONSE_SECONDS)
        call.outlasts_proxy = True
        return call

    def tolerate(self, error: SkeinError) -> None:
        if not error.transient:
            raise error
        if not self._warned:
            log.warning("retrying: %s", error)
        self._warned = True
        self._failure = error

    def pause(self) -> float:
        """Return the seconds before the next request, or raise TimeoutError."""
        now = time.monotonic()
        if now >= self._deadline:
            text = f"job {self._job_id} was not seen to finish within {self._timeout:g}s"
            raise TimeoutError(text) from self._failure
        return max(min(self._asked_at + _MIN_INTERVAL, self._deadline) - now, 0)
