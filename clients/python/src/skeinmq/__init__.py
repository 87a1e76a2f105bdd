"""A client for Skein: produce records, run jobs from queues, and read partitions."""

from ._async import AsyncClient
from ._errors import (
    DeadLetter,
    LeaseLost,
    NotWritten,
    OutcomeUnknown,
    Postpone,
    RetryLater,
    SkeinError,
)
from ._records import Job, Message, Page, Position, Record
from ._sync import Client

__all__ = [
    "AsyncClient",
    "Client",
    "DeadLetter",
    "Job",
    "LeaseLost",
    "Message",
    "NotWritten",
    "OutcomeUnknown",
    "Page",
    "Position",
    "Postpone",
    "Record",
    "RetryLater",
    "SkeinError",
]
