"""The errors of requests, and the exceptions with which a handler settles its job."""

from ._records import Duration, format_duration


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
    """The job was delivered again or dead-lettered, so the request had no effect."""


class OutcomeUnknown(SkeinError):
    """The write may have taken effect, or may still do so."""

    idempotency_key: str | None = None
    """Repeat a produce or a transaction with this key to store its records once."""


class DeadLetter(Exception):
    """Raised by a handler to dead-letter its job at once. The message is the reason."""


class RetryLater(Exception):
    """Raised by a handler to choose the delay before its job's next delivery."""

    def __init__(self, delay: Duration, reason: str = "") -> None:
        format_duration("delay", delay)  # fails in the handler, where the mistake is
        super().__init__(reason)
        self.delay = delay
