"""What the cluster reports about jobs, queues, dead letters and schedules."""

from dataclasses import dataclass, fields
from datetime import datetime, timedelta
from typing import Literal

from ._records import Data, HasValue, Record

JobState = Literal[
    "ready",
    "leased",
    "waiting",
    "blocked",
    "held",
    "acked",
    "canceled",
    "replaced",
    "dead",
    "settled",
]


@dataclass(frozen=True, kw_only=True)
class JobFailure:
    """Where a job last failed. A field is empty if the worker did not report it."""

    worker: str
    location: str
    """The innermost line of the application's own code."""
    trace: str
    """The innermost frames, innermost first."""


@dataclass(frozen=True, kw_only=True)
class JobStatus:
    """A job in one queue. Of a job that was acknowledged long ago, only the state is known."""

    id: str
    state: JobState
    deliveries: int
    since: datetime | None
    """When it was stored, or the end of its delay."""
    due: datetime | None
    """When its lease or its wait ends."""
    reason: str | None
    """Of its last failure."""
    worker: str | None
    """The name of the worker that is running it, or has recently finished it."""
    record: Record | None
    """Set by get_job, and by list_jobs with records=True."""
    started_at: datetime | None = None
    """When its running or recent delivery started."""
    ended_at: datetime | None = None
    failure: JobFailure | None = None
    incomplete: bool = False
    """It is dead, but its letter could not be read, so its deliveries and reason are unknown."""


@dataclass(frozen=True, kw_only=True)
class ActivityMinute:
    """The deliveries that started or ended in one minute."""

    at: datetime
    started: int
    acked: int
    failed: int
    """Includes the last failures of dead jobs."""
    dead: int
    mean_wait_seconds: float
    """From when a job was due to its start."""
    max_wait_seconds: float
    mean_run_seconds: float
    max_run_seconds: float


@dataclass(frozen=True, kw_only=True)
class QueueActivity:
    """The last hour of a queue, from the brokers' memory."""

    minutes: list[ActivityMinute]
    """Oldest first. The last one is in progress."""
    complete_since: datetime
    """Earlier counts may be too low, as after a broker's restart."""


@dataclass(frozen=True, kw_only=True)
class QueueStatus:
    """The counts of a queue's jobs. Those from acked on are totals since it was created."""

    topics: list[str]
    paused: bool
    backlog: int
    """Due or running."""
    leased: int
    delayed: int
    """Waiting for a delay or a retry."""
    retrying: int
    """Unfinished, and failed before."""
    oldest_seconds: float
    """How long the oldest job of the backlog has been due."""
    estimated: bool
    """Some records have not been read yet, and count as due."""
    acked: int
    canceled: int
    replaced: int
    """Skipped for a later job of their key."""
    dead: int
    lost: int
    """Deleted before they were finished."""


@dataclass(frozen=True, kw_only=True)
class PurgeResult:
    """The jobs that a purge has found."""

    purged: int
    """Canceled, or in a dry run would be."""
    scheduled: int
    """Kept, because their delay has not ended."""
    retrying: int
    """Kept, because they were delivered before, or retried."""
    running: int
    """Kept, because a worker has them."""


@dataclass(frozen=True, kw_only=True)
class WorkerStatus:
    """A worker of a queue."""

    name: str
    leased: int
    """The jobs that it is running."""
    last_receive: datetime | None
    """When it last asked for jobs, if that was recently."""


@dataclass(eq=False, kw_only=True)
class DeadJob(Record):
    """A job that its queue gave up on, and that has been neither retried nor discarded since."""

    deliveries: int
    error: str
    """The reason of its last failure."""
    error_group: str
    """The error without its traceback, and with * for ids and numbers."""
    died_at: datetime
    omitted_bytes: int
    """If not 0, the key, headers and value are left out, and have this size."""
    failure: JobFailure | None = None


@dataclass(frozen=True, kw_only=True)
class ErrorGroup:
    """The dead jobs whose errors differ only in tracebacks, ids and numbers."""

    error: str
    count: int
    first_at: datetime
    last_at: datetime
    location: str | None = None
    """Set with by_location."""


@dataclass(frozen=True, kw_only=True)
class DeadLetterResult:
    """What an action on dead letters has done, or in a dry run would do."""

    matched: int = 0
    """The sum of the others."""
    retried: int = 0
    produced: int = 0
    """Appended as copies."""
    finished: int = 0
    """Acknowledged or canceled since they died, so they do not run again."""
    discarded: int = 0
    skipped: int = 0
    """Cannot be retried, usually because their records are gone. They stay dead."""

    def __add__(self, other: DeadLetterResult) -> DeadLetterResult:
        names = [member.name for member in fields(self)]
        return DeadLetterResult(**{n: getattr(self, n) + getattr(other, n) for n in names})


@dataclass(frozen=True, kw_only=True)
class ScheduleStatus(HasValue):
    """A schedule, with its last and next runs. It has value and text, as a record does."""

    name: str
    topic: str
    raw: bytes | None
    """The bytes of the value. JSON may be spelled differently than in the jobs."""
    key: Data
    headers: dict[str, Data]
    redacted: bool
    """The value, key and headers are left out, because the caller may not read the topic."""
    every: timedelta | None
    cron: str | None
    time_zone: str | None
    paused: bool
    next_run: datetime | None
    last_run: datetime | None
    last_job_id: str | None
    error: str | None
    """Why the due tick is not written yet."""
    skip_if_unfinished: bool = False
    last_skipped: datetime | None = None
