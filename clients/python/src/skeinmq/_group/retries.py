"""Decides what happens to records whose handler has failed."""

import time
from dataclasses import dataclass
from typing import Literal, get_args

from .._errors import DeadLetter, Postpone, RetryLater, Skip
from .._records import Duration, to_seconds
from .._service import check_count

OnExhausted = Literal["dead-letter", "skip", "stop"]
Action = Literal["retry", OnExhausted]

_MAX_DOUBLINGS = 40


@dataclass(slots=True)
class Retry:
    """The failures of a partition's next record. They outlast a reset."""

    offset: int
    failures: int = 0
    due: float = 0
    isolate_below: int = 0
    """Records below this offset are passed one by one, to find the one that failed its batch."""
    since: float = 0
    """When the first failed call began."""
    records: int = 1
    """The size of the last failed call."""
    error: str = ""
    """Of the last failure, unless that was a Postpone."""
    location: str | None = None
    blocked_process: bool = False
    """A session has expired while it ran, so it does not run beside another such record."""
    verdict: Exception | None = None
    """The last such failure, if it is to be applied instead of another call."""

    def limit(self, offset: int, max_records: int) -> int:
        """Return the most records for a call. A failed batch is repeated without newer ones."""
        if self.offset <= offset < self.isolate_below:
            return 1
        return self.records if offset == self.offset else max_records


class RetryPolicy:
    def __init__(
        self,
        max_attempts: int | None = None,
        on_exhausted: OnExhausted = "dead-letter",
        delay: Duration = 0.1,
        max_delay: Duration = 5,
    ) -> None:
        choices = get_args(OnExhausted)
        if on_exhausted not in choices:
            raise ValueError(f"on_exhausted must be one of {choices}, not {on_exhausted!r}")
        if max_attempts is not None:
            check_count("max_attempts", max_attempts)
        elif on_exhausted != "dead-letter":
            raise ValueError("on_exhausted needs max_attempts")
        self._max_attempts = max_attempts
        self._on_exhausted = on_exhausted
        self._delay = to_seconds("retry_delay", delay)
        self._max_delay = max(to_seconds("retry_delay_max", max_delay), self._delay)

    def decide(self, retry: Retry, failure: BaseException) -> Action:
        """Count a failure, and set the time of the next attempt in case there is one."""
        delay = min(self._delay * 2 ** min(retry.failures, _MAX_DOUBLINGS), self._max_delay)
        if isinstance(failure, RetryLater):
            delay = to_seconds("delay", failure.delay)
        retry.due = time.monotonic() + delay
        if isinstance(failure, Postpone):
            return "retry"
        retry.failures += 1
        if isinstance(failure, Skip):
            return "skip"
        if isinstance(failure, DeadLetter):
            return "dead-letter"
        if not isinstance(failure, Exception):  # a cancellation or exit is not the record's fault
            return "retry"
        return self._on_exhausted if self.is_exhausted(retry.failures) else "retry"

    def is_exhausted(self, failures: int) -> bool:
        return self._max_attempts is not None and failures >= self._max_attempts
