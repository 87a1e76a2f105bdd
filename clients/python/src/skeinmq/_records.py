"""Records, and their encoding in the broker's JSON record format."""

import base64
import json
import math
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass, field, fields, is_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal, InvalidOperation
from enum import Enum
from functools import cached_property, partial
from typing import Any, NoReturn, cast
from uuid import UUID

Duration = float | timedelta
"""A number is in seconds."""
Data = str | bytes | None
Headers = Mapping[str, Data] | Iterable[tuple[str, Data]]
Timestamp = datetime | int
"""A number is in milliseconds since the epoch, like Record.timestamp."""
Encoder = Callable[[Any], object]
Dumps = Callable[[object], str]

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_EMBEDDING_NAME = re.compile(r'(?P<name>"(?:key|value)"\s*:)\s*')
"""It cannot match within a string, where quotes are escaped."""
_COMPACT_START = re.compile(r'[\[{]+"\w+":\S')


@dataclass(frozen=True)
class Message:
    """A record to write. Bytes are stored as they are, None as no value, and the rest as JSON."""

    value: object
    _: KW_ONLY
    key: Any = None
    """A str, bytes or None. With key_schema, any value that is JSON."""
    headers: Headers = ()
    delay: Duration | None = None
    """How long queues hold the record back."""
    topic: str | None = None
    """Required in a transaction."""
    timestamp: Timestamp | None = None
    """The time of the event. The default is the time of the write."""


@dataclass(frozen=True)
class Schemas:
    """The registry's schemas with which the broker validates and encodes a write."""

    value: str | int | None = None
    key: str | int | None = None
    proto_message: str | None = None
    key_proto_message: str | None = None

    def query(self) -> dict[str, str | int]:
        parameters = {
            "schema": self.value,
            "keySchema": self.key,
            "protoMessage": self.proto_message,
            "keyProtoMessage": self.key_proto_message,
        }
        return {name: value for name, value in parameters.items() if value is not None}

    def of(self, topic: str | None) -> Schemas:
        """Return those that apply to a topic of a transaction, where "TOPIC:ID" names one."""

        def select(schema: str | int | None) -> str | int | None:
            named = str(schema).rpartition(":")[0]
            return schema if named in ("", topic) else None

        return Schemas(select(self.value), select(self.key))


NO_SCHEMAS = Schemas()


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


class HasValue:
    """Reads raw as JSON or as text. Neither is a field, so printing and copying never raise."""

    raw: bytes | None

    @cached_property
    def value(self) -> Any:  # noqa: ANN401
        """The value, parsed as JSON. A null value is None. Raises ValueError if it is not JSON."""
        if self.raw is None:
            return None
        if decode_error := getattr(self, "decode_error", None):
            raise ValueError(f"the value cannot be decoded: {decode_error}; its bytes are in raw")
        try:
            return _parse_json(self.raw.decode())
        except (ValueError, RecursionError) as error:
            problem = f"the value is not JSON ({error}); read text instead, or its bytes from raw"
            raise ValueError(problem) from None

    @property
    def text(self) -> str:
        """The value as text. A null value is "". Raises ValueError if it is not UTF-8."""
        try:
            return (self.raw or b"").decode()
        except UnicodeDecodeError:
            raise ValueError("the value is not UTF-8; read its bytes from raw") from None


@dataclass(eq=False)
class Record(HasValue):
    """A stored record. Its key and header values are str if they are UTF-8."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    """In milliseconds since the epoch."""
    key: Data
    header_list: list[tuple[str, Data]]
    raw: bytes | None
    """The exact bytes of the value. With decode, a value that is JSON has its text instead."""

    # Set with decode. They are not fields, so that asdict and repr leave them out.
    schema_id = cast("int | None", None)
    """The schema by which the value was decoded."""
    key_schema_id = cast("int | None", None)
    """The same for the key, which is then its JSON text unless it is a string."""
    decode_error = cast("str | None", None)
    """Why the value could not be decoded. raw then has the stored bytes."""
    key_decode_error = cast("str | None", None)

    @property
    def raw_key(self) -> bytes | None:
        """The key as bytes."""
        return self.key.encode() if isinstance(self.key, str) else self.key

    @cached_property
    def id(self) -> str:
        """The record's job id, which is the same in every queue and for every delivery."""
        return f"{self.topic}:{self.partition}:{self.offset}:{self.timestamp}"

    @cached_property
    def headers(self) -> dict[str, Data]:
        """The last value of each name in header_list."""
        return dict(self.header_list)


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
    """Whether the handler's own transaction, ack or nack succeeded; None if it has begun none."""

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
    ) -> Job:
        """Return the job that a handler would get for a produced value, without a broker."""
        raw = stored_value(value)
        return cls(topic, 0, 0, 0, key, header_pairs(headers), raw, queue, "test", deliveries)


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
_exact_decoder = json.JSONDecoder(parse_float=Decimal)


def _parse_json(text: str) -> object:
    trimmed = text.strip(" \t\n\r")  # faster than the regular expressions of decode
    value, end = _decoder.raw_decode(trimmed)
    if end != len(trimmed):
        raise json.JSONDecodeError("Extra data", trimmed, end)
    return value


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


def to_milliseconds(name: str, at: object) -> int:
    if isinstance(at, datetime):
        if at.utcoffset() is None:
            raise ValueError(f"{name} needs a time zone")
        return (at - _EPOCH) // timedelta(milliseconds=1)
    if isinstance(at, bool) or not isinstance(at, int):  # a float is probably in seconds
        raise TypeError(f"{name} must be a datetime or an int of milliseconds, not {at!r}")
    return at


def header_pairs(headers: Headers) -> list[tuple[str, Data]]:
    return list(headers.items() if isinstance(headers, Mapping) else headers)


def stored_value(value: object) -> bytes | None:
    """Return the bytes that produce would store."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    return None if value is None else json_dumps()(value).encode()


def _reject_bytes(name: str, data: object) -> None:
    if isinstance(data, bytes | bytearray | memoryview):
        raise TypeError(f"a {name} with a schema must be JSON, not bytes")


def encode_message(
    message: Message, dumps: Dumps, schemas: Schemas = NO_SCHEMAS
) -> dict[str, object]:
    if not isinstance(message, Message):
        raise TypeError(f"expected Message(value), not {type(message).__name__}")
    value = message.value
    if schemas.value is not None:
        _reject_bytes("value", value)
    if value is None or isinstance(value, bytes | bytearray | memoryview):
        value = _encode_data(value)
    else:  # as text, so that the broker cannot mistake a user's object for one of its wrappers
        value = {"$text": dumps(value)}
    if schemas.key is None:
        key = _encode_data(message.key)
    else:
        _reject_bytes("key", message.key)
        key = json.loads(dumps(message.key))
    headers = [(name, _encode_data(data)) for name, data in header_pairs(message.headers)]
    if message.delay is not None:
        headers = [header for header in headers if header[0] != "skein-delay"]
        headers.append(("skein-delay", format_duration("delay", message.delay)))
    record = {"key": key, "headers": headers, "value": value}
    if message.timestamp is not None:
        record["timestamp"] = to_milliseconds("timestamp", message.timestamp)
    return record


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
        raise ValueError("a value is neither text nor base64")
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


def encoding_query(decode: bool) -> dict[str, str]:
    """Return the parameter that selects how a response has its records."""
    return {"decode" if decode else "raw": "true"}


def build_record[R: Record](
    build: Callable[[dict[str, Any]], R], item: dict[str, Any], decode: bool
) -> R:
    """Return the record of an item. build takes it as in a response to raw=true."""
    if not decode:
        return build(item)
    record = build(as_raw(item))
    set_schemas(record, item)
    return record


def set_schemas(record: Record, item: dict[str, Any]) -> None:
    record.schema_id = item.get("schemaId")
    record.key_schema_id = item.get("keySchemaId")
    record.decode_error = item.get("decodeError")
    record.key_decode_error = item.get("keyDecodeError")


def load_records(body: bytes, decode: bool) -> Any:  # noqa: ANN401
    """Parse a response. With decode, each key and value is paired with its exact JSON text."""
    if not decode:
        return json.loads(body)
    text = body.decode()
    # The broker adds no white space, so any in its response belongs to a stored document.
    is_compact = _COMPACT_START.match(text)
    members = []
    between = []
    at = 0
    while name := _EMBEDDING_NAME.search(text, at):
        between.append(text[at : name.end()])
        parsed, at = _decoder.raw_decode(text, name.end())
        while text[at] not in ",}":
            at += 1
        source = text[name.end("name") : at]
        members.append((parsed, source if is_compact else source.strip()))
    # NaN stands in for each member, so that none is parsed twice.
    members.reverse()
    return json.loads("NaN".join([*between, text[at:]]), parse_constant=lambda _: members.pop())


def as_raw(item: dict[str, Any]) -> dict[str, Any]:
    """Convert an item of load_records with decode into the form of raw=true."""
    key, key_text = item["key"]
    if "keySchemaId" in item and not isinstance(key, str):
        key = _canonical_key(key, key_text)
    value, value_text = item["value"]
    is_binary = isinstance(value, dict) and value.keys() == {"$base64"}
    is_wrapped = is_binary or item.get("text") or value_text == "null"
    if is_wrapped and "schemaId" not in item:
        return {**item, "key": key, "value": value}
    return {**item, "key": key, "value": value_text, "text": True}


def _canonical_key(key: object, source: str) -> str:
    """Return the same text however a key was spelled, or its source if that would round a number.

    Programs store this text, so its form must not change.
    """
    text = json.dumps(key, ensure_ascii=False, separators=(",", ":"))
    text = text.encode(errors="backslashreplace").decode()  # escapes lone surrogates
    if text == source:
        return text
    with suppress(InvalidOperation):  # an exponent may be too large even for a Decimal
        if _exact_decoder.decode(text) == _exact_decoder.decode(source):
            return text
    return source
