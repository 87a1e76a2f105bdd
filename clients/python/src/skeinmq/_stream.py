"""The reader of server-sent events behind stream."""

import random
import threading
import time
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from types import EllipsisType

from ._calls import Call, Query, segment
from ._cluster import ATTEMPT_TIMEOUT, log
from ._errors import SkeinError
from ._http import FAILURES, EventStream, Response
from ._records import (
    Record,
    build_record,
    decode_fields,
    encoding_query,
    load_records,
)
from ._session import Session

_HEARTBEAT_SECONDS = 2
_RECONNECT_SECONDS = 1
_MAX_RETRY_SECONDS = 8


class Stream:
    """A topic's stream, across its connections. Any thread may call its methods."""

    def __init__(
        self,
        session: Session,
        topic: str,
        from_: str | datetime,
        key: str | EllipsisType,
        headers: Mapping[str, str] | None,
        decode: bool,
        partitions: Iterable[int] = (),
    ) -> None:
        headers = headers or {}
        has_text_headers = all(isinstance(value, str) for value in headers.values())
        if not isinstance(key, str | EllipsisType) or not has_text_headers:
            raise TypeError("a filter must be a str; an unset one would select every record")
        self._session = session
        self._topic = topic
        self._decode = decode
        self._query: Query = {
            **encoding_query(decode),
            "heartbeat": f"{_HEARTBEAT_SECONDS}s",
            "from": _format_start(from_),
            "key": key if isinstance(key, str) else None,
            "header": [f"{name}={value}" for name, value in headers.items()],
            "partition": [str(partition) for partition in sorted(partitions)],
        }

        self._lock = threading.Lock()  # guards the rest
        self._connection: EventStream | None = None
        self._received = bytearray()  # the start of the next event
        self._last_id: str | None = None
        self._pause: float = 0  # before the next connection

    def read(self) -> list[Record]:
        """Return the next records. Within seconds, it returns an empty list instead."""
        with self._lock:
            if self._connection is None:
                self._connect()
                return []
            try:
                data = self._connection.read()
            except FAILURES:
                self._session.cluster.move_on(self._connection.address)
                data = b""
            if not data:
                self._disconnect()
            return self._parse(data)

    def close(self) -> None:
        """Close the connection, once a running read has returned."""
        with self._lock:
            self._disconnect()

    def _connect(self) -> None:
        time.sleep(self._pause * random.uniform(0.5, 1))
        call = Call(
            "GET",
            f"/topic/{segment(self._topic)}/stream",
            _event_stream,
            {**self._query, "lastEventId": self._last_id},
            wait=_HEARTBEAT_SECONDS,
            headers={"Accept": "text/event-stream, */*"},
            streaming=True,
        )
        try:
            self._connection = self._session.run_for_service(call, ATTEMPT_TIMEOUT + call.wait)
        except SkeinError as error:
            self._tolerate(error)
            self._pause = min(max(2 * self._pause, _RECONNECT_SECONDS), _MAX_RETRY_SECONDS)
        else:
            self._pause = _RECONNECT_SECONDS

    def _tolerate(self, error: SkeinError) -> None:
        is_resuming = self._last_id is not None
        if is_resuming and error.reason == "topic-changed":
            text = "stream of %s: the topic was replaced; continuing with its first record"
            log.warning(text, self._topic)
            self._last_id = None
            self._query["from"] = "earliest"  # a later start could miss records
            return
        may_be_created_again = is_resuming and error.reason == "unknown-topic"
        may_get_valid_token = error.status == 401 and self._session.cluster.has_token_function
        if not (error.transient or may_be_created_again or may_get_valid_token):
            raise error
        log.warning("retrying: %s", error)

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = None
        self._received.clear()

    def _parse(self, data: bytes) -> list[Record]:
        searched = max(len(self._received) - 1, 0)
        self._received += data
        if self._received.find(b"\n\n", searched) < 0:  # a large record is not scanned again
            return []
        *events, self._received = self._received.split(b"\n\n")
        records = (self._parse_event(bytes(event)) for event in events)
        return [record for record in records if record is not None]

    def _parse_event(self, event: bytes) -> Record | None:
        lines = (line.partition(b": ") for line in event.split(b"\n"))
        fields = {name: value for name, _, value in lines}
        if b"id" in fields:
            self._last_id = fields[b"id"].decode()
        name = fields.get(b"event")
        data = fields.get(b"data")
        if data is None or name == b"position":
            return None
        if name is not None:
            log.warning("stream of %s: %s: %s", self._topic, name.decode(), data.decode())
            return None
        item = load_records(data, self._decode)
        return build_record(lambda raw: Record(**decode_fields(raw)), item, self._decode)


def _format_start(start: str | datetime) -> str:
    if isinstance(start, str):
        return start
    if not isinstance(start, datetime):
        raise TypeError(f"from_ must be a str or a datetime, not {start!r}")
    if start.utcoffset() is None:
        raise ValueError("from_ needs a time zone")
    return start.astimezone(UTC).isoformat()


def _event_stream(response: Response) -> EventStream:
    if response.events is None:
        raise ValueError("it is not an event stream")
    return response.events
