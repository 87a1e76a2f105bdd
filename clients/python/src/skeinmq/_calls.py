"""The broker's routes, as requests and parsers that both clients run."""

import math
import operator
import os
import re
import uuid
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from typing import Any
from urllib.parse import quote

from ._group.buffer import GroupRecord
from ._http import Outcome, Response
from ._records import (
    Dumps,
    Duration,
    Job,
    Message,
    Page,
    Position,
    Record,
    Schemas,
    build_record,
    decode_fields,
    decode_position,
    encode_message,
    encoding_query,
    format_duration,
    json_dumps,
    load_records,
    to_seconds,
)

Jobs = Job | Iterable[Job]
Ack = Jobs | GroupRecord | Iterable[GroupRecord]
OrderKey = bytes | int
"""A record's key, or the partition of a record without one."""
IdempotencyKey = str | uuid.UUID | None
Query = dict[str, str | int | list[str] | None]
Topics = str | Sequence[str]
JobIds = list[str | None]

_FOLLOW_WAIT = 2
"""Short, because a dead connection shows only once its response is overdue."""
_MAX_TOPICS = 8
_MAX_REASON_BYTES = 1024
_UNIT_SECONDS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}

_dumps = json_dumps()


@dataclass(slots=True)
class Element:
    """A produce call, as a part of a shared request."""

    body: bytes
    records: int
    options: dict[str, object]

    def encode(self) -> bytes:
        # The broker recognizes a repetition by the exact text of the records.
        options = dump(self.options)[1:-1]
        if self.records == 1:
            return b'{"record":%b,%b}' % (self.body[1:-1], options)
        return b'{"records":%b,%b}' % (self.body, options)


@dataclass
class Call[T]:
    """A request that is safe to repeat, unless once is set."""

    method: str
    path: str
    parse: Callable[[Response], T]
    query: Query = field(default_factory=dict)
    body: bytes = b""
    idempotency_key: str | None = None
    wait: float = 0
    """Seconds for which the broker may hold the request."""
    work_time: float = 0
    """Seconds that an attempt may take in addition. Unlike wait, it does not prolong retries."""
    once: bool = False
    """Whether the call ends at an attempt whose outcome is unknown."""
    urgent: bool = False
    """Whether it keeps a session or lease alive, and so leaves a silent connection sooner."""
    headers: dict[str, str] = field(default_factory=dict)
    names_worker: bool = False
    single_attempt: float | None = None
    """If set, the timeout of the only attempt. The worker's loops retry by themselves."""
    outlasts_proxy: bool = False
    """Whether any response that is not a broker's is transient, once a broker was reached.
    So is a failure of the token function."""
    shared_path: str | None = None
    """For a produce, the route of the requests that calls share."""
    element: Element | None = None
    order_keys: Collection[OrderKey] = ()
    """It is stored after the earlier calls that have one of these."""
    on_late: Callable[[Callable[[], Outcome]], None] | None = None
    """See Request.on_late."""
    streaming: bool = False
    """See Request.streaming."""


@dataclass
class Delivery:
    """The response to a receive."""

    jobs: list[Job]
    lease: float
    """In seconds."""
    suspect: bool
    """The only job may have crashed a worker."""
    turn: float
    """The seconds for which a suspect runs alone, or 0 if the broker names none."""
    at_most_once: bool
    """The queue repeats no job that has started."""
    created: bool
    lost_acks: list[Job] | None
    """None if the acks are not confirmed yet, and must be repeated."""
    cluster_id: str


def segment(name: str) -> str:
    if name in ("", ".", ".."):
        raise ValueError(f"invalid name {name!r}")
    return quote(name, safe="")


def dump(body: object) -> bytes:
    return _dumps(body).encode()


def camel_case(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(word.title() for word in rest)


def given[T](fields: Mapping[str, T | None]) -> dict[str, T]:
    return {name: value for name, value in fields.items() if value is not None}


def _idempotency_key(key: IdempotencyKey) -> str:
    if key is None:
        # Brokers tell it from a chosen key by its prefix.
        return f"skein-{os.urandom(16).hex()}"
    if not isinstance(key, str | uuid.UUID):
        raise TypeError(f"idempotency_key must be a str or a UUID, not {type(key).__name__}")
    text = str(key)
    if not text or not text.isprintable() or text != text.strip():
        raise ValueError(f"invalid idempotency_key {key!r}")
    return text


def _partition_number(partition: int | str | None) -> int | None:
    if isinstance(partition, str):  # programs pass environment variables as they are
        return int(partition)
    return None if partition is None else operator.index(partition)


def format_time(at: datetime | None) -> str | None:
    if at is None:
        return None
    if not isinstance(at, datetime):
        raise TypeError(f"deliver_at must be a datetime, not {at!r}; see datetime.fromisoformat")
    if at.utcoffset() is None:
        raise ValueError("deliver_at needs a time zone")
    return str(math.ceil(at.timestamp() * 1000))


def parse_duration(text: str) -> float:
    """Return the seconds of a duration as brokers write it."""
    parts = re.findall(r"([\d.]+)(ms|s|m|h|d)", text)
    return sum(float(number) * _UNIT_SECONDS[unit] for number, unit in parts)


def topic_list(topics: Topics) -> list[str]:
    if isinstance(topics, str):
        return [topics]
    if not isinstance(topics, Sequence):  # a set has no order
        raise TypeError(f"expected a topic or a list of topics, not {type(topics).__name__}")
    if not 1 <= len(topics) <= _MAX_TOPICS:
        raise ValueError(f"expected 1 to {_MAX_TOPICS} topics, highest priority first")
    return list(topics)


def _order_keys(messages: Iterable[Message], partition: int | None, dumps: Dumps) -> set[OrderKey]:
    keys: set[OrderKey] = set()
    for message in messages:
        if isinstance(message.key, str):
            keys.add(message.key.encode())
        elif isinstance(message.key, bytes | bytearray | memoryview):
            keys.add(bytes(message.key))
        elif message.key is not None:  # it has a schema
            keys.add(dumps(message.key).encode())
        elif partition is not None:
            keys.add(partition)
    return keys


def produce(
    topic: str,
    messages: Sequence[Message],
    partition: int | None,
    delay: Duration | None,
    deliver_at: datetime | None,
    idempotency_key: IdempotencyKey,
    schemas: Schemas,
    dumps: Dumps,
) -> Call[list[Position]]:
    records = []
    for message in messages:
        records.append(encode_message(message, dumps, schemas))
        if message.topic not in (None, topic):
            raise ValueError(f"a message for {message.topic!r} is in a batch for {topic!r}")

    def parse(response: Response) -> list[Position]:
        receipts = zip(response.json(), records, strict=True)
        return [decode_position(topic, receipt) for receipt, _ in receipts]

    path = f"/topic/{segment(topic)}"
    key = _idempotency_key(idempotency_key)
    call = Call("POST", f"{path}/messages", parse, body=dump(records), idempotency_key=key)
    call.query = given(
        {
            "partition": _partition_number(partition),
            "delay": format_duration("delay", delay),
            "deliverAt": format_time(deliver_at),
        }
    )
    call.order_keys = _order_keys(messages, _partition_number(partition), dumps)
    call.shared_path = f"{path}/writes"
    if conversion := schemas.query():  # a shared request has no such parameters
        call.query.update(conversion)
    else:
        call.element = Element(call.body, len(records), {"idempotencyKey": key, **call.query})
    return call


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


def transact(
    messages: Iterable[Message],
    ack: Ack | None,
    key: IdempotencyKey,
    schemas: Schemas,
    dumps: Dumps,
) -> Call[JobIds]:
    transaction = partial(_transaction, messages, schemas, dumps)
    if ack is None:
        return _transact_jobs(transaction, None, key)
    items = [ack] if isinstance(ack, Record) else list(ack)
    jobs = [item for item in items if isinstance(item, Job)]
    records = [item for item in items if isinstance(item, GroupRecord)]
    if len(jobs) == len(items):
        return _transact_jobs(transaction, jobs, key)
    if len(records) == len(items):
        return _transact_records(transaction, records, key)
    raise TypeError("ack must be jobs of a queue, or records of a consumer group")


_Transaction = Callable[[Callable[[], None]], Call[JobIds]]
"""Takes what to do after the commit. It may raise, so the input is marked as unsettled first."""


def _transaction(
    messages: Iterable[Message], schemas: Schemas, dumps: Dumps, committed: Callable[[], None]
) -> Call[JobIds]:
    records = []
    for message in messages:
        topic = getattr(message, "topic", None)  # encode_message rejects other types
        records.append({**encode_message(message, dumps, schemas.of(topic)), "topic": topic})
    if not all(record["topic"] for record in records):
        raise ValueError("each message of a transaction needs a topic")

    def parse(response: Response) -> JobIds:
        result = response.json()
        if result["status"] not in ("committed", "pending"):
            raise ValueError("unknown transaction status")
        committed()
        return result.get("jobIds") or [None] * len(records)

    body = dump(records) if records else b""
    return Call("POST", "/transactions", parse, {**schemas.query()}, body)


def _transact_records(
    transaction: _Transaction, records: list[GroupRecord], key: IdempotencyKey
) -> Call[JobIds]:
    batch = records[0]._batch
    if batch is None or not batch.is_handling(records):
        raise ValueError("ack must be records of the handler's current call")
    end = max(record.offset for record in records) + 1
    if end <= batch.transaction_committed:
        raise ValueError("an earlier transaction has already committed these records")
    if batch.in_doubt and end != batch.transaction_begun:
        # A commit is cumulative, so it would pass records whose results were not written.
        raise ValueError("an earlier transaction of this batch has failed or is still running")
    batch.transaction_begun = end

    def committed() -> None:
        batch.transaction_committed = end

    call = transaction(committed)
    position = f"{batch.key}:{end}"
    call.query |= {"consumerId": batch.consumer_id, "ack": batch.poll_id, "position": position}
    if key is not None:  # otherwise the position identifies a repetition
        call.idempotency_key = _idempotency_key(key)
    return call


def _transact_jobs(
    transaction: _Transaction, ack: Jobs | None, key: IdempotencyKey
) -> Call[JobIds]:
    jobs, queue = ([], None) if ack is None else _leases(ack)
    _mark(jobs, settled=False)
    call = transaction(lambda: _mark(jobs, settled=True))
    call.query["queue"] = queue
    if key is not None or not jobs:  # otherwise the receipts identify a repetition
        call.idempotency_key = _idempotency_key(key)
    receipts = [job.receipt for job in jobs]
    if receipts:  # in the body, because proxies limit the length of a URL
        call.body = dump({"receipts": receipts}) + b"\n" + call.body
    return call


def receive(
    queue: str,
    topic: Topics,
    max_records: int,
    wait: Duration,
    lease: Duration | None,
    create: bool = True,
    acks: Sequence[Job] = (),
    decode: bool = False,
) -> Call[Delivery]:
    def build(item: dict[str, Any]) -> Job:
        fields = decode_fields(item)
        return Job(**fields, queue=queue, receipt=item["receipt"], deliveries=item["deliveries"])

    def parse(response: Response) -> Delivery:
        items = load_records(response.body, decode) if response.status != 204 else ()
        jobs = [build_record(build, item, decode) for item in items]
        headers = response.headers
        lost = [acks[int(i)] for i in headers.get("skein-lost-acks", "").split(",") if i]
        confirmed = headers.get("preference-applied") != "respond-async"
        return Delivery(
            jobs,
            lease=int(headers.get("skein-lease-ms", 0)) / 1000,
            suspect=headers.get("skein-suspect") == "true",
            turn=int(headers.get("skein-suspect-ms", 0)) / 1000,
            at_most_once=headers.get("skein-at-most-once") == "true",
            created="skein-created" in headers,
            lost_acks=lost if confirmed else None,
            cluster_id=headers.get("skein-cluster-id", ""),
        )

    return Call(
        "POST",
        f"/queues/{segment(queue)}/receive",
        parse,
        {
            "topic": topic_list(topic),
            **encoding_query(decode),
            "maxRecords": max_records,
            "wait": format_duration("wait", wait),
            "lease": format_duration("lease", lease),
            "create": None if create else "false",
        },
        dump({"acks": [job.receipt for job in acks]}) if acks else b"",
        wait=to_seconds("wait", wait),
        headers={"Prefer": "respond-async"} if acks else {},  # a slow ack then delays no job
        names_worker=True,
    )


def _settle(action: str, jobs: Jobs, **fields: object) -> Call[list[Job]]:
    listed, queue = _leases(jobs)
    ending = [] if action == "extend" else listed
    _mark(ending, settled=False)

    def parse(response: Response) -> list[Job]:
        lost = set(response.json()["lost"] if response.status != 204 else ())
        _mark(ending, settled=True)
        return [job for job in listed if job.receipt in lost]

    body = given(fields)
    body["receipts"] = [job.receipt for job in listed]
    return Call("POST", f"/queues/{segment(queue)}/{action}", parse, body=dump(body))


def ack(jobs: Jobs) -> Call[list[Job]]:
    return _settle("ack", jobs)


def short_reason(reason: str) -> str:
    return reason.encode(errors="replace")[:_MAX_REASON_BYTES].decode(errors="ignore")


def nack(
    jobs: Jobs,
    delay: Duration | None,
    reason: str,
    dead: bool = False,
    count: bool = True,
    trace: Mapping[str, str] | None = None,
) -> Call[list[Job]]:
    return _settle(
        "nack",
        jobs,
        delay=format_duration("delay", delay),
        reason=short_reason(reason) or None,
        dead=dead or None,
        count=None if count else False,
        **(trace or {}),
    )


def extend(jobs: Jobs, lease: Duration | None, started: bool = True) -> Call[list[Job]]:
    return _settle(
        "extend", jobs, lease=format_duration("lease", lease), started=None if started else False
    )


def read(
    topic: str,
    partition: int,
    offset: int | None,
    max_records: int | None,
    wait: Duration,
    decode: bool,
    topic_id: str | None = None,
) -> Call[Page]:
    def build(item: dict[str, Any]) -> Record:
        return Record(**decode_fields(item | {"topic": topic, "partition": partition}))

    def parse(response: Response) -> Page:
        page = load_records(response.body, decode)
        return Page(
            [build_record(build, item, decode) for item in page["records"]],
            page["next"],
            page["highWatermark"],
            [range(run["from"], run["to"]) for run in page["damaged"]],
            response.headers["skein-topic-id"],
        )

    return Call(
        "GET",
        f"/topic/{segment(topic)}/partitions/{partition:d}/records",
        parse,
        {
            **encoding_query(decode),
            "offset": offset,
            "maxRecords": max_records,
            "wait": format_duration("wait", wait),
            "topicId": topic_id,
        },
        wait=to_seconds("wait", wait),
    )


def follow(
    topic: str, partition: int, offset: int | None, decode: bool, topic_id: str | None
) -> Call[Page]:
    call = read(topic, partition, offset, None, _FOLLOW_WAIT, decode, topic_id)
    call.outlasts_proxy = True
    return call


def _encode_setting(name: str, value: object) -> object:
    return format_duration(name, value) if isinstance(value, timedelta) else value


def _topic_fields(partitions: int | None, config: Mapping[str, object]) -> dict[str, object]:
    settings = {key: _encode_setting(key, value) for key, value in config.items()}
    return given({"config": settings, "partitions": partitions})


def create_topic(name: str, partitions: int | None, config: Mapping[str, object]) -> Call[None]:
    body = dump({"name": name, **_topic_fields(partitions, config)})
    return Call("POST", "/topics", lambda _: None, body=body)


def declare_topic(
    name: str, partitions: int | None, config: Mapping[str, object]
) -> Call[dict[str, Any]]:
    """Change an existing topic. Its result is the topic's description."""
    body = dump({**_topic_fields(partitions, config), "declaration": True})
    return Call("PATCH", f"/topics/{segment(name)}", lambda r: dict(r.json()), body=body)


def look_up_topic_config(name: str) -> Call[dict[str, object]]:
    """Its result has the topic's own settings, without the cluster's defaults."""
    return Call("GET", f"/topics/{segment(name)}", lambda r: dict(r.json().get("config") or {}))


def look_up_earlier_partitions(name: str, since: datetime) -> Call[set[int]]:
    """Its result has the partitions that keys may have left since then, as the topic grew."""

    def parse(response: Response) -> set[int]:
        growths = response.json().get("growths") or []
        counts = [g["from"] for g in growths if datetime.fromisoformat(g["time"]) >= since]
        return set(range(max(counts, default=0)))

    return Call("GET", f"/topics/{segment(name)}", parse)


def look_up_backlog(queue: str) -> Call[int]:
    return Call("GET", f"/queues/{segment(queue)}", lambda r: int(r.json()["backlog"]))


def change_queue(method: str, queue: str, settings: Mapping[str, object]) -> Call[None]:
    body = {}
    for name, value in settings.items():
        if value is not None and name in ("lease", "retry_delay", "retry_delay_max"):
            value = format_duration(name, to_seconds(name, value))
        body[camel_case(name)] = _encode_setting(name, value)
    return Call(method, f"/queues/{segment(queue)}", lambda _: None, body=dump(body))


def create_token(ttl: Duration) -> Call[str]:
    body = dump({"ttl": format_duration("ttl", ttl)})
    return Call("POST", "/tokens", lambda r: str(r.json()["secret"]), body=body)


def create_feed_token(topic: str, key: str, ttl: Duration) -> Call[str]:
    def parse(response: Response) -> str:
        created = response.json()
        # A token with all of the client's permissions must never reach a page.
        if not key or (created.get("topic"), created.get("key")) != (topic, key):
            raise ValueError("the token is not limited to the feed")
        return str(created["secret"])

    body = dump({"topic": topic, "key": key, "ttl": format_duration("ttl", ttl)})
    return Call("POST", "/tokens", parse, body=body)
