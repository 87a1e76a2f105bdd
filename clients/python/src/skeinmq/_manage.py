"""The routes that inspect and change jobs, queues, dead letters and schedules."""

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import Field, dataclass, fields, replace
from datetime import datetime, timedelta
from functools import partial
from types import NoneType
from typing import Any, get_args

from ._calls import Call, Query, camel_case, dump, format_time, given, parse_duration, segment
from ._errors import OutcomeUnknown, SkeinError
from ._records import (
    Dumps,
    Duration,
    Message,
    Record,
    decode_data,
    decode_fields,
    decode_headers,
    encode_message,
    format_duration,
)
from ._status import (
    ActivityMinute,
    DeadJob,
    DeadLetterResult,
    ErrorGroup,
    JobFailure,
    JobStatus,
    PurgeResult,
    QueueActivity,
    QueueStatus,
    ScheduleStatus,
    WorkerStatus,
)

Item = dict[str, Any]

_PURGE_SECONDS = 600
"""How much longer than other requests a purge may take. It reads the whole backlog."""
_DEAD_LETTER_SECONDS = 30
"""The same for a request that reads the dead-letter topic."""


@dataclass
class Part[T]:
    """A page of a list. It can be empty although more follow."""

    items: list[T]
    next: str | None


def following[T](call: Call[Part[T]], part: Part[T]) -> Call[Part[T]] | None:
    """Return the call for the page after part, if there is one."""
    return replace(call, query={**call.query, "after": part.next}) if part.next else None


def _call[T](method: str, path: str, decode: Callable[[Item], T], query: Query) -> Call[T]:
    return Call(method, path, lambda response: decode(response.json()), query)


def _list[T](path: str, member: str, decode: Callable[[Item], T], query: Query) -> Call[Part[T]]:
    def decode_page(page: Item) -> Part[T]:
        return Part([decode(item) for item in page[member]], page.get("next"))

    return _call("GET", path, decode_page, query)


def _flag(value: bool) -> str | None:
    return "true" if value else None


def _decode[T](kind: type[T], item: Item, **known: object) -> T:
    """Return a dataclass with the known fields. The others come from the item."""
    others = [field for field in fields(kind) if field.name not in known]  # type: ignore[arg-type]
    return kind(**known, **{field.name: _decode_field(field, item) for field in others})


def _decode_field(field: Field[object], item: Item) -> object:
    """Brokers may omit a field that is False or None. Any other is required."""
    name = camel_case(field.name)
    if field.type is bool:
        return item.get(name, False)
    types = get_args(field.type) or (field.type,)
    value = item.get(name) if NoneType in types else item[name]
    return datetime.fromisoformat(value) if value and datetime in types else value


# Jobs


def _failure(item: Item) -> JobFailure | None:
    failure = item.get("failure")
    if not failure:
        return None
    return JobFailure(**{part.name: failure.get(part.name, "") for part in fields(JobFailure)})


def _job(item: Item) -> JobStatus:
    stored = item.get("record")
    record = Record(**decode_fields(item | stored)) if stored else None
    return _decode(JobStatus, item, record=record, failure=_failure(item))


def _job_path(queue: str, job_id: str) -> str:
    if not isinstance(job_id, str):
        raise TypeError(f"expected a job's id, such as job.id, not {type(job_id).__name__}")
    return f"/queues/{segment(queue)}/jobs/{segment(job_id)}"


def get_job(queue: str, job_id: str) -> Call[JobStatus]:
    return _call("GET", _job_path(queue, job_id), _job, {"raw": "true"})


def list_jobs(
    queue: str, state: str | None, topic: str | None, records: bool
) -> Call[Part[JobStatus]]:
    query: Query = {"state": state, "topic": topic, "records": _flag(records), "raw": "true"}
    return _list(f"/queues/{segment(queue)}/jobs", "jobs", _job, query)


def cancel_job(queue: str, job_id: str, force: bool) -> Call[JobStatus]:
    return _call("POST", _job_path(queue, job_id) + "/cancel", _job, {"force": _flag(force)})


def retry_job(
    queue: str, job_id: str, delay: Duration | None, deliver_at: datetime | None
) -> Call[JobStatus]:
    query: Query = {"delay": format_duration("delay", delay), "deliverAt": format_time(deliver_at)}
    call = _call("POST", _job_path(queue, job_id) + "/retry", _job, query)
    call.once = True
    return call


# Queues


def describe_queue(queue: str) -> Call[QueueStatus]:
    return _call("GET", f"/queues/{segment(queue)}", lambda item: _decode(QueueStatus, item), {})


def get_queue_activity(queue: str) -> Call[QueueActivity]:
    def decode(item: Item) -> QueueActivity:
        minutes = [_decode(ActivityMinute, minute) for minute in item["minutes"]]
        return _decode(QueueActivity, item, minutes=minutes)

    return _call("GET", f"/queues/{segment(queue)}/activity", decode, {})


def _purge_result(item: Item) -> PurgeResult:
    return _decode(PurgeResult, item, retrying=item.get("retrying", 0))


def purge_queue(
    queue: str, topic: str | None, scheduled: bool, retrying: bool, dry_run: bool
) -> Call[PurgeResult]:
    query: Query = {"topic": topic, "scheduled": _flag(scheduled), "dryRun": _flag(dry_run)}
    if retrying:
        query["retrying"] = "true"
    call = _call("POST", f"/queues/{segment(queue)}/purge", _purge_result, query)
    call.work_time = _PURGE_SECONDS
    call.once = not dry_run
    return call


def list_workers(queue: str) -> Call[Part[WorkerStatus]]:
    return _list(f"/queues/{segment(queue)}/workers", "workers", partial(_decode, WorkerStatus), {})


# Dead letters


def _id_list(ids: Iterable[str] | None) -> list[str] | None:
    if ids is None:
        return None
    listed = [ids] if isinstance(ids, str) else list(ids)
    if not listed:  # it would select more than no job
        raise ValueError("ids must be None or have at least one id")
    return listed


def list_dead_letters(
    queue: str, ids: Iterable[str] | None, error: str | None, location: str | None
) -> Call[Part[DeadJob]]:
    def decode(item: Item) -> DeadJob:
        item.setdefault("omittedBytes", 0)
        job = _decode(DeadJob, item, **decode_fields(item), failure=_failure(item))
        job.id = item["id"]  # it lacks the timestamp if the letter does
        return job

    query: Query = {"id": _id_list(ids), "error": error, "location": location, "raw": "true"}
    call = _list(f"/queues/{segment(queue)}/dead-letters", "letters", decode, query)
    call.work_time = _DEAD_LETTER_SECONDS
    return call


def group_dead_letters(queue: str, by_location: bool) -> Call[Part[ErrorGroup]]:
    decode = partial(_decode, ErrorGroup)
    query: Query = {"byLocation": _flag(by_location)}
    call = _list(f"/queues/{segment(queue)}/dead-letters/errors", "errors", decode, query)
    call.work_time = _DEAD_LETTER_SECONDS
    return call


def merge_groups(parts: Iterable[ErrorGroup]) -> list[ErrorGroup]:
    """Add up the groups of all pages, and return the largest first."""
    groups: dict[tuple[str, str | None], ErrorGroup] = {}
    for part in parts:
        key = (part.error, part.location)
        known = groups.get(key, replace(part, count=0))
        groups[key] = replace(
            part,
            count=known.count + part.count,
            first_at=min(known.first_at, part.first_at),
            last_at=max(known.last_at, part.last_at),
        )
    return sorted(groups.values(), key=lambda group: -group.count)


class Resolution:
    """A retry or a discard of dead letters, which takes one or more requests."""

    def __init__(
        self,
        action: str,
        queue: str,
        ids: Iterable[str] | None,
        error: str | None,
        location: str | None,
        select_all: bool,
        dry_run: bool,
        produce: bool = False,
    ) -> None:
        def decode(item: Item) -> Part[DeadLetterResult]:
            return Part([_decode(DeadLetterResult, item)], item.get("next"))

        options = {
            "ids": _id_list(ids),
            "error": error,
            "location": location,
            "all": select_all or None,
            "dryRun": dry_run or None,
            "produce": produce or None,
        }
        self.call = _call("POST", f"/queues/{segment(queue)}/dead-letters/{action}", decode, {})
        self.call.body = dump(given(options))
        self.call.work_time = _DEAD_LETTER_SECONDS
        self.call.once = not dry_run
        self.result = DeadLetterResult()
        self._dry_run = dry_run

    @contextmanager
    def running(self) -> Iterator[None]:
        """Keep the failure of a later request from claiming that the action had no effect."""
        try:
            yield
        except SkeinError as error:
            if self._dry_run or self.result.matched == 0:
                raise
            text = f"stopped after {self.result.matched} dead letters: {error}"
            raise OutcomeUnknown(text, error.status, error.reason, error.transient) from error


# Schedules


def _schedule_value(item: Item) -> bytes | None:
    """Decode a value of a response without raw=true, which embeds JSON."""
    value = item.get("value")
    is_wrapped = isinstance(value, dict) and list(value) == ["$base64"]
    if value is not None and not is_wrapped and not item.get("text"):
        return json.dumps(value, separators=(",", ":")).encode()
    data = decode_data(value)
    return data.encode() if isinstance(data, str) else data


def _schedule(item: Item) -> ScheduleStatus:
    every = item.get("every")
    return _decode(
        ScheduleStatus,
        item,
        raw=_schedule_value(item),
        key=decode_data(item.get("key")),
        headers=dict(decode_headers(item.get("headers", ()))),
        every=timedelta(seconds=parse_duration(every)) if every else None,
    )


def put_schedule(
    name: str,
    message: Message,
    every: Duration | None,
    cron: str | None,
    time_zone: str | None,
    paused: bool | None,
    skip_if_unfinished: bool,
    dumps: Dumps,
) -> Call[ScheduleStatus]:
    settings = {
        "topic": message.topic,
        "every": format_duration("every", every),
        "cron": cron,
        "timeZone": time_zone,
        "paused": paused,
        "skipIfUnfinished": skip_if_unfinished,
    }
    call = _call("PUT", f"/schedules/{segment(name)}", _schedule, {})
    call.body = dump({**encode_message(message, dumps), **given(settings)})
    return call


def get_schedule(name: str) -> Call[ScheduleStatus]:
    return _call("GET", f"/schedules/{segment(name)}", _schedule, {})


def list_schedules(topic: str | None) -> Call[Part[ScheduleStatus]]:
    return _list("/schedules", "schedules", _schedule, {"topic": topic, "limit": 100})


def run_schedule(name: str) -> Call[str | None]:
    path = f"/schedules/{segment(name)}/run"
    return Call("POST", path, lambda response: response.json().get("jobId"), once=True)


def delete_schedule(name: str) -> Call[None]:
    return Call("DELETE", f"/schedules/{segment(name)}", lambda _: None)


@contextmanager
def deleting_schedule() -> Iterator[None]:
    """Accept that the schedule is missing if an attempt whose response was lost came first."""
    try:
        yield
    except OutcomeUnknown as error:
        if error.reason != "unknown-schedule":
            raise
