"""The errors of requests, and the exceptions with which a handler settles its job."""

import traceback

from ._records import Duration, to_seconds

_MAX_DELAY_DAYS = 7
_MAX_CAUSES = 3


class SkeinError(Exception):
    """A request failed. A write raises one of the subclasses."""

    def __init__(
        self, message: str, status: int | None = None, reason: str = "", transient: bool = False
    ) -> None:
        super().__init__(message)
        self.status = status
        """The last attempt's HTTP status, or None if it got no response."""
        self.reason = reason
        """The Skein-Reason header, such as "throttled"."""
        self.transient = transient
        """Whether the same request may succeed later."""


class NotWritten(SkeinError):
    """No attempt of the write had an effect."""


class LeaseLost(NotWritten):
    """The job was delivered again, dead-lettered or canceled, so the request had no effect.

    For a record of a group, the member no longer has its partition.
    """


class UnknownJob(NotWritten):
    """The id names no job of the queue."""


class JobRunning(NotWritten):
    """The job cannot be canceled or retried, because a worker has it."""


class JobFinished(NotWritten):
    """It is too late to cancel the job."""


class UnknownSchedule(NotWritten):
    """No schedule has the name."""


ERRORS_BY_REASON: dict[str, type[NotWritten]] = {
    "lease-lost": LeaseLost,
    "poll-lost": LeaseLost,
    "unknown-job": UnknownJob,
    "job-running": JobRunning,
    "job-finished": JobFinished,
    "unknown-schedule": UnknownSchedule,
}


class OutcomeUnknown(SkeinError):
    """The write may have taken effect, or may still do so."""

    idempotency_key: str | None = None
    """Repeat a produce or a transaction with this key to store its records once."""


class DeadLetter(Exception):
    """Raised by a handler to dead-letter its job or record at once. The message is the reason."""


class Skip(Exception):
    """Raised by a handler of consume to pass over its record. The message is logged."""


class RetryLater(Exception):
    """Raised by a handler to choose the delay before its job's next delivery."""

    def __init__(self, delay: Duration, reason: str = "") -> None:
        if to_seconds("delay", delay) > _MAX_DELAY_DAYS * 24 * 3600:
            # This fails in the handler, where the mistake is.
            raise ValueError(f"delay must be at most {_MAX_DELAY_DAYS} days, not {delay!r}")
        super().__init__(reason)
        self.delay = delay

    def __reduce__(self) -> tuple[object, ...]:
        # The default would call the constructor with args, which lack the delay.
        return _restore, (type(self), self.args), vars(self)


class Postpone(RetryLater):
    """Like RetryLater, but this delivery does not count toward the queue's limit."""


class BackOff(Postpone):
    """Like Postpone, and this worker takes no job until the delay has passed, as after a 429."""


def _restore(kind: type[RetryLater], args: tuple[object, ...]) -> RetryLater:
    return kind.__new__(kind, *args)


def _members(failure: BaseException) -> list[BaseException]:
    """Return the exceptions in a group, or else the exception itself."""
    if not isinstance(failure, BaseExceptionGroup):
        return [failure]
    return [member for error in failure.exceptions for member in _members(error)]


def _errors_in(failure: BaseException) -> list[BaseException]:
    return [
        error
        for error in _members(failure)
        if not isinstance(error, DeadLetter | RetryLater | Skip)
    ]


def unwrap(failure: BaseException) -> BaseException:
    """Return the DeadLetter, RetryLater or Skip in a TaskGroup's error, unless a task failed."""
    return failure if _errors_in(failure) else _members(failure)[0]


def causes_of(failure: BaseException) -> list[BaseException]:
    """Return an exception, or the first error of a group, followed by its causes."""
    chain: list[BaseException] = []
    error: BaseException | None = next(iter(_errors_in(failure)), failure)
    while error is not None and len(chain) <= _MAX_CAUSES:
        chain.append(error)
        error = error.__cause__
    return chain


def describe(failure: BaseException) -> str:
    """Return the reason for a nack: an exception and its causes, or the first error of a group."""
    parts: list[str] = []
    for error in causes_of(failure):
        message = str(traceback.TracebackException(type(error), error, None))  # cannot raise
        parts.append(f"{type(error).__name__}: {message}" if message else type(error).__name__)
    reason = "; caused by ".join(parts)
    others = len(_members(failure)) - 1
    return f"{reason}; and {others} more" if others else reason
