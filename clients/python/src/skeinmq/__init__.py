"""A client for Skein: produce and consume records, and run and manage jobs."""

from ._async import AsyncClient
from ._errors import (
    BackOff,
    DeadLetter,
    JobFinished,
    JobRunning,
    LeaseLost,
    NotWritten,
    OutcomeUnknown,
    Postpone,
    RetryLater,
    SkeinError,
    Skip,
    UnknownJob,
    UnknownSchedule,
)
from ._group.buffer import GroupRecord
from ._hooks import BatchHook, Hook, RecordHook
from ._output import AsyncOutput, Output
from ._records import Job, Message, Page, Position, Record
from ._status import (
    ActivityMinute,
    DeadJob,
    DeadLetterResult,
    ErrorGroup,
    JobFailure,
    JobState,
    JobStatus,
    PurgeResult,
    QueueActivity,
    QueueStatus,
    ScheduleStatus,
    WorkerStatus,
)
from ._sync import Client

__all__ = [
    "ActivityMinute",
    "AsyncClient",
    "AsyncOutput",
    "BackOff",
    "BatchHook",
    "Client",
    "DeadJob",
    "DeadLetter",
    "DeadLetterResult",
    "ErrorGroup",
    "GroupRecord",
    "Hook",
    "Job",
    "JobFailure",
    "JobFinished",
    "JobRunning",
    "JobState",
    "JobStatus",
    "LeaseLost",
    "Message",
    "NotWritten",
    "OutcomeUnknown",
    "Output",
    "Page",
    "Position",
    "Postpone",
    "PurgeResult",
    "QueueActivity",
    "QueueStatus",
    "Record",
    "RecordHook",
    "RetryLater",
    "ScheduleStatus",
    "SkeinError",
    "Skip",
    "UnknownJob",
    "UnknownSchedule",
    "WorkerStatus",
]
