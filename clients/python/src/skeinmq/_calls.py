"""The broker's routes, as requests and parsers that both clients run."""

import json
import math
import uuid
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Generic, TypeVar
from urllib.parse import quote

import httpx

from ._records import (
    Duration,
    Job,
    Message,
    Page,
    Position,
    Record,
    decode_fields,
    encode_message,
    format_duration,
    to_seconds,
)

T = TypeVar("T")
Jobs = Job | Iterable[Job]

_MAX_REASON_BYTES = 1024


@dataclass
class Call(Generic[T]):
    """A request that is safe to repeat."""

    method: str
    path: str
    parse: Callable[[httpx.Response], T]
    query: dict[str, str | int | list[str] | None] = field(default_factory=dict)
    body: bytes | None = None
    idempotency_key: str | None = None
    wait: float = 0
    """Seconds for which the broker may hold the request."""
    single_attempt: float | None = None
    """If set, the timeout of the only attempt. The worker's loops retry by themselves."""


def _segment(name: str) -> str:
    if name in ("", ".", ".."):
        raise ValueError(f"invalid name {name!r}")
    return quote(name, safe="")


def _dump(body: object) -> bytes:
    return json.dumps(body, ensure_ascii=False, separators=(",", ":")).encode()


def produce(
    topic: str,
    messages: Iterable[Message],
    partition: int | None,
    delay: Duration | None,
    deliver_at: datetime | None,
    idempotency_key: str | None,
) -> Call[list[Position]]:
    records = []
    for message in messages:
        records.append(encode_message(message))
        if message.topic not in (None, topic):
            raise ValueError(f"a message for {message.topic!r} is in a batch for {topic!r}")
    if deliver_at is not None and deliver_at.utcoffset() is None:
        raise ValueError("deliver_at needs a time zone")
    return Call(
        "POST",
        f"/topic/{_segment(topic)}/messages",
        lambda r: [Position(p["topic"], p["partition"], p["offset"]) for p in r.json()],
        {
            "partition": partition,
            "delay": format_duration("delay", delay),
            "deliverAt": None if deliver_at is None else math.ceil(deliver_at.timestamp() * 1000),
        },
        _dump(records),
        uuid.uuid4().hex if idempotency_key is None else idempotency_key,
    )


def _leases(jobs: Jobs) -> tuple[list[Job], str]:
    """Return the jobs as a list, and their queue."""
    listed = [jobs] if isinstance(jobs, Job) else list(jobs)
    if len({job.queue for job in listed}) != 1:
        raise ValueError("expected one or more jobs of one queue")
    return listed, listed[0].queue


def _mark(jobs: list[Job], settled: bool) -> None:
    """Keep work() from acknowledging jobs that their handler has tried to settle."""
    for job in jobs:
        job._settled = job._settled or settled


def transact(messages: Iterable[Message], ack: Jobs | None, key: str | None) -> Call[None]:
    jobs, queue = ([], None) if ack is None else _leases(ack)
    _mark(jobs, settled=False)
    records = [{**encode_message(message), "topic": message.topic} for message in messages]
    if not all(record["topic"] for record in records):
        raise ValueError("each message of a transaction needs a topic")

    def parse(response: httpx.Response) -> None:
        if response.json()["status"] not in ("committed", "pending"):
            raise ValueError("unknown transaction status")
        _mark(jobs, settled=True)

    if key is None and not jobs:  # otherwise the receipts identify a repetition
        key = uuid.uuid4().hex
    receipts = [job.receipt for job in jobs]
    body = _dump(records) if records else b""
    return Call("POST", "/transactions", parse, {"queue": queue, "receipt": receipts}, body, key)


def receive(
    queue: str, topic: str, max_records: int, wait: Duration, lease: Duration | None
) -> Call[list[Job]]:
    def parse(response: httpx.Response) -> list[Job]:
        return [
            Job(**decode_fields(i), queue=queue, receipt=i["receipt"], deliveries=i["deliveries"])
            for i in (response.json() if response.status_code != 204 else ())
        ]

    return Call(
        "POST",
        f"/queues/{_segment(queue)}/receive",
        parse,
        {
            "topic": topic,
            "raw": "true",
            "maxRecords": max_records,
            "wait": format_duration("wait", wait),
            "lease": format_duration("lease", lease),
        },
        wait=to_seconds("wait", wait),
    )


def _settle(action: str, jobs: Jobs, **fields: object) -> Call[list[Job]]:
    listed, queue = _leases(jobs)
    nacked = listed if action == "nack" else []
    _mark(nacked, settled=False)

    def parse(response: httpx.Response) -> list[Job]:
        lost = set(response.json()["lost"] if response.status_code != 204 else ())
        _mark(nacked, settled=True)
        return [job for job in listed if job.receipt in lost]

    body = {name: value for name, value in fields.items() if value}
    body["receipts"] = [job.receipt for job in listed]
    return Call("POST", f"/queues/{_segment(queue)}/{action}", parse, body=_dump(body))


def ack(jobs: Jobs) -> Call[list[Job]]:
    return _settle("ack", jobs)


def nack(jobs: Jobs, delay: Duration | None, reason: str, dead: bool) -> Call[list[Job]]:
    reason = reason.encode(errors="replace")[:_MAX_REASON_BYTES].decode(errors="ignore")
    return _settle("nack", jobs, delay=format_duration("delay", delay), reason=reason, dead=dead)


def extend(jobs: Jobs, lease: Duration | None) -> Call[list[Job]]:
    return _settle("extend", jobs, lease=format_duration("lease", lease))


def read(
    topic: str,
    partition: int,
    offset: int | None,
    max_records: int | None,
    wait: Duration,
    topic_id: str | None = None,
) -> Call[Page]:
    def parse(response: httpx.Response) -> Page:
        page, where = response.json(), {"topic": topic, "partition": partition}
        return Page(
            [Record(**decode_fields(item | where)) for item in page["records"]],
            page["next"],
            page["highWatermark"],
            [range(run["from"], run["to"]) for run in page["damaged"]],
            response.headers["Skein-Topic-Id"],
        )

    return Call(
        "GET",
        f"/topic/{_segment(topic)}/partitions/{partition:d}/records",
        parse,
        {
            "raw": "true",
            "offset": offset,
            "maxRecords": max_records,
            "wait": format_duration("wait", wait),
            "topicId": topic_id,
        },
        wait=to_seconds("wait", wait),
    )


def create_topic(name: str, partitions: int | None, config: Mapping[str, object]) -> Call[None]:
    body = {"name": name, "config": dict(config), "partitions": partitions}
    body = {name: value for name, value in body.items() if value is not None}
    return Call("POST", "/topics", lambda _: None, body=_dump(body))


def create_token(ttl: Duration) -> Call[str]:
    body = _dump({"ttl": format_duration("ttl", ttl)})
    return Call("POST", "/tokens", lambda r: str(r.json()["secret"]), body=body)
