"""Records, and their encoding in the broker's JSON record format."""

import base64
import json
import math
import sys
from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field, fields, is_dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import cached_property, partial
from typing import Any, NoReturn
from uuid import UUID

Duration = float | timedelta
"""A number is in seconds."""
Data = str | bytes | None
Headers = Mapping[str, Data] | Iterable[tuple[str, Data]]
Encoder = Callable[[Any], object]
Dumps = Callable[[object], str]


@dataclass(frozen=True)
class Message:
    """A record to write. Bytes are stored as they are, None as no value, and the rest as JSON."""

    value: object
    _: KW_ONLY
    key: Data = None
    headers: Headers = ()
    delay: Duration | None = None
    """How long queues hold the record back."""
    topic: str | None = None
    """Required in a transaction."""


@dataclass(frozen=True)
class Position:
    """Where a record is stored."""

    topic: str
    partition: int
    offset: int

    # Not a field, so that positions compare, print and convert by the three above.
    @cached_property
    def id(self) -> str:
        """The record's job id. It has the timestamp only if produce returned this position."""
        return f"{self.topic}:{self.partition}:{self.offset}"


@dataclass(eq=False)
class Record:
    """A stored record. Its key and header values are str if they are UTF-8."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    """In milliseconds since the epoch."""
    key: Data
    header_list: list[tuple[str, Data]]
    raw: bytes | None
    """The exact bytes of the value."""

    @cached_property
    def id(self) -> str:
        """The record's job id, which is the same in every queue and for every delivery."""
        return f"{self.topic}:{self.partition}:{self.offset}:{self.timestamp}"

    @cached_property
    def headers(self) -> dict[str, Data]:
        """The last value of each name in header_list."""
        return dict(self.header_list)

    @cached_property
    def value(self) -> Any:  # noqa: ANN401
        """The parsed value if it is JSON, a str if it is other UTF-8, and otherwise raw."""
        return parse_value(self.raw)


class _UnlockedProperty(cached_property[Any]):
    def __get__(self, instance: object, owner: type | None = None) -> Any:  # noqa: ANN401
        if instance is None:
            return self
        value = instance.__dict__[self.func.__name__] = self.func(instance)
        return value


if sys.version_info < (3, 12):
    # These versions compute a cached property under one lock for all records. It would stay locked
    # in a child that is forked while another thread parses a value.
    for _member in (*vars(Position).values(), *vars(Record).values()):
        if isinstance(_member, cached_property):
            _member.__class__ = _UnlockedProperty


@dataclass(eq=False)
class Job(Record):
    """A record that is leased from a queue."""

    queue: str
    receipt: str
    deliveries: int
    """Includes this one."""
    lease_lost: bool = False
    """Set by work() when the job has timed out, was canceled, or may be with another worker."""
    _settled: bool | None = field(default=None, repr=False)
    """Whether the handler's own transaction or nack succeeded; None if it has begun neither."""

    @classmethod
    def for_test(
        cls,
        value: object,
        *,
        key: Data = None,
        headers: Headers = (),
        deliveries: int = 1,
        topic: str = "test",
        queue: str = "test",
    ) -> "Job":
        """Return the job that a handler would get for a produced value, without a broker."""
        raw: bytes | None
        if isinstance(value, bytes | bytearray | memoryview):
            raw = bytes(value)
        else:
            raw = None if value is None else json_dumps()(value).encode()
        pairs = list(headers.items() if isinstance(headers, Mapping) else headers)
        return cls(topic, 0, 0, 0, key, pairs, raw, queue, "test", deliveries)


@dataclass(frozen=True)
class Page:
    """Records of one partition. It can be empty although next has advanced."""

    records: list[Record]
    next: int
    """The offset for the next read."""
    high_watermark: int
    damaged: list[range]
    """Offsets that were skipped because no broker can read them."""
    topic_id: str


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


_decoder = json.JSONDecoder(parse_constant=_reject_constant)


def parse_value(raw: bytes | None) -> object:
    if raw is None:
        return None
    try:
        text = raw.decode()
    except UnicodeDecodeError:
        return raw
    try:
        trimmed = text.strip(" \t\n\r")  # faster than the regular expressions of decode
        value, end = _decoder.raw_decode(trimmed)
    except (ValueError, RecursionError):
        return text
    return value if end == len(trimmed) else text


def _to_json(encoder: Encoder | None, value: object) -> object:
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if not isinstance(value, type):
        if hasattr(value, "model_dump"):  # pydantic, which validates by alias
            return value.model_dump(mode="json", by_alias=True)
        if is_dataclass(value):
            return {member.name: getattr(value, member.name) for member in fields(value)}
    if encoder is not None:
        return encoder(value)
    raise TypeError(
        f"a value of type {type(value).__name__} is not JSON; convert it, or pass "
        "Client(encoder=...) a function that does"
    )


def json_dumps(encoder: Encoder | None = None) -> Dumps:
    default = partial(_to_json, encoder)
    return json.JSONEncoder(
        ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=default
    ).encode


def to_seconds(name: str, duration: object) -> float:
    if isinstance(duration, timedelta):
        duration = duration.total_seconds()
    if isinstance(duration, bool) or not isinstance(duration, int | float):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {duration!r}")
    if not 0 <= duration < math.inf:
        raise ValueError(f"{name} must be finite and not negative, not {duration!r}")
    return duration


def format_duration(name: str, duration: Duration | None) -> str | None:
    return None if duration is None else f"{math.ceil(to_seconds(name, duration) * 1000)}ms"


def _encode_data(data: object) -> object:
    if isinstance(data, bytes | bytearray | memoryview):
        return {"$base64": base64.b64encode(bytes(data)).decode()}
    if data is None or isinstance(data, str):
        return data
    kind = type(data).__name__
    raise TypeError(f"a key or header value must be str, bytes or None, not {kind}; use str()")


def encode_message(message: Message, dumps: Dumps) -> dict[str, object]:
    if not isinstance(message, Message):
        raise TypeError(f"expected Message(value), not {type(message).__name__}")
    value, given = message.value, message.headers
    if value is None or isinstance(value, bytes | bytearray | memoryview):
        value = _encode_data(value)
    else:  # as text, so that the broker cannot mistake a user's object for one of its wrappers
        value = {"$text": dumps(value)}
    pairs = given.items() if isinstance(given, Mapping) else given
    headers = [(name, _encode_data(data)) for name, data in pairs]
    if message.delay is not None:
        headers = [header for header in headers if header[0] != "skein-delay"]
        headers.append(("skein-delay", format_duration("delay", message.delay)))
    return {"key": _encode_data(message.key), "headers": headers, "value": value}


def decode_data(data: str | dict[str, str] | None) -> Data:
    return base64.b64decode(data["$base64"]) if isinstance(data, dict) else data


def _decode_name(name: str | dict[str, str]) -> str:
    data = decode_data(name)
    return data.decode(errors="replace") if isinstance(data, bytes) else data or ""


def decode_headers(pairs: Iterable[Any]) -> list[tuple[str, Data]]:
    return [(_decode_name(name), decode_data(value)) for name, value in pairs]


def decode_position(topic: str, receipt: dict[str, Any]) -> Position:
    position = Position(topic, receipt["partition"], receipt["offset"])
    if "timestamp" in receipt:
        job_id = f"{topic}:{position.partition}:{position.offset}:{receipt['timestamp']}"
        object.__setattr__(position, "id", job_id)  # it is frozen
    return position


def decode_raw(item: dict[str, Any]) -> bytes | None:
    """Return the value of an item of a response to raw=true."""
    value = item["value"]
    if isinstance(value, str) and item.get("text"):
        return value.encode()
    if isinstance(value, dict) and "$base64" in value:
        return base64.b64decode(value["$base64"])
    if value is not None:
        raise ValueError("the broker ignored raw=true; upgrade it")
    return None


def decode_fields(item: dict[str, Any]) -> dict[str, Any]:
    """Return the arguments of Record for such an item."""
    return {
        "topic": item["topic"],
        "partition": item["partition"],
        "offset": item["offset"],
        "timestamp": item["timestamp"],
        "key": decode_data(item["key"]),
        "header_list": decode_headers(item["headers"]),
        "raw": decode_raw(item),
    }
