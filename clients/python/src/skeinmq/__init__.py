"""A client for Skein: produce records, run and manage jobs, and read partitions."""

from ._async import AsyncClient
from ._errors import (
    DeadLetter,
    JobFinished,
    JobRunning,
    LeaseLost,
    NotWritten,
    OutcomeUnknown,
    Postpone,
    RetryLater,
    SkeinError,
    UnknownJob,
    UnknownSchedule,
)
from ._records import Job, Message, Page, Position, Record
from ._status import (
    DeadJob,
    DeadLetterResult,
    ErrorGroup,
    JobState,
    JobStatus,
    PurgeResult,
    QueueStatus,
    ScheduleStatus,
    WorkerStatus,
)
from ._sync import Client

__all__ = [
    "AsyncClient",
    "Client",
    "DeadJob",
    "DeadLetter",
    "DeadLetterResult",
    "ErrorGroup",
    "Job",
    "JobFinished",
    "JobRunning",
    "JobState",
    "JobStatus",
    "LeaseLost",
    "Message",
    "NotWritten",
    "OutcomeUnknown",
    "Page",
    "Position",
    "Postpone",
    "PurgeResult",
    "QueueStatus",
    "Record",
    "RetryLater",
    "ScheduleStatus",
    "SkeinError",
    "UnknownJob",
    "UnknownSchedule",
    "WorkerStatus",
]
