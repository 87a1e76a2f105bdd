"""The requests of a group's member. Each is one attempt, because the consumer's loops retry."""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any, Literal

from .._calls import Call, Query, T, Topics, dump, short_reason
from .._cluster import ATTEMPT_TIMEOUT, log
from .._errors import SkeinError
from .._http import Response
from .._records import (
    Duration,
    decode_data,
    decode_headers,
    decode_raw,
    format_duration,
    to_seconds,
)
from .._session import Session
from .buffer import Batch, GroupRecord, TopicPartition

Start = Literal["earliest", "latest"]
Offsets = Mapping[TopicPartition, int]

_MIN_SESSION_TIMEOUT = 10
_POLL_BYTES = 1 << 20
_MAX_PAUSE_LENGTH = 6000
"""Proxies limit a URL to about 8 KiB."""
_RECORD_OVERHEAD = 400
"""Roughly the bytes of a record's objects."""


@dataclass
class Poll:
    id: str | None
    """None if there are no records."""
    batches: list[Batch]
    assignment: str | None
    retry_later: bool


class Member:
    def __init__(
        self, session: Session, group: str, topic: Topics, start: Start, session_timeout: Duration
    ) -> None:
        self._topics = [topic] if isinstance(topic, str) else list(topic)
        self.session_timeout = to_seconds("session_timeout", session_timeout)
        if not group:  # the broker would use the group "default"
            raise ValueError("group must not be empty")
        if not self._topics:
            raise ValueError("expected at least one topic")
        if start not in ("earliest", "latest"):
            raise ValueError(f'from_ must be "earliest" or "latest", not {start!r}')
        if self.session_timeout < _MIN_SESSION_TIMEOUT:
            raise ValueError(f"session_timeout must be at least {_MIN_SESSION_TIMEOUT} seconds")
        self.session = session
        self.group = group
        self._start = start
        self._id = f"{session.cluster.worker_header()[:64]}-{os.urandom(8).hex()}"

    def register(self) -> None:
        query: Query = {
            "group": self.group,
            "topic": self._topics,
            "from": self._start,
            "ackMode": "explicit",
            "idleTimeout": format_duration("session_timeout", self.session_timeout),
        }
        self._post("register", query)

    def heartbeat(self) -> str | None:
        """Return a hash of the member's partitions."""
        return self._send(Call("POST", "/consumer/heartbeat", _assignment, urgent=True))

    def leave(self) -> None:
        """Let other members take over at once. If this fails, the session expires."""
        with suppress(SkeinError):
            self._post("goodbye", {})

    def poll(
        self, ahead: list[str], paused: Iterable[TopicPartition], max_records: int, wait: float
    ) -> Poll:
        """Continue after the responses in ahead, and release all others."""
        longest_name = max(map(len, self._topics)) + len("%2F1000%2C")
        named = islice(paused, _MAX_PAUSE_LENGTH // max(longest_name, 12))
        query: Query = {
            "ack": "none",
            "ahead": ",".join(ahead) or None,
            "pause": ",".join(map(str, named)) or None,
            "raw": "true",
            "maxRecords": max_records,
            "maxBytes": _POLL_BYTES,
            "wait": format_duration("wait", wait),
        }
        call = Call("POST", "/consumer/poll", self._parse_poll, query, wait=wait)
        call.headers["Accept"] = "application/vnd.skein.records+json"
        return self._send(call)

    def commit_responses(self, poll_id: str) -> bool:
        """Commit a source's responses up to poll_id, and report whether all were accepted."""
        return "skein-refused" not in self._post("commit", {"ack": poll_id}).headers

    def commit(self, poll_id: str, positions: Offsets, out_of_order: Offsets) -> None:
        body = {"positions": _encode(positions), "records": _encode(out_of_order)}
        self._post("commit", {"ack": poll_id}, body)

    def release(self, poll_id: str, partitions: Iterable[TopicPartition]) -> None:
        """Give up the partitions' uncommitted records. If this fails, the next poll does it."""
        # The offset of the first record would keep the transaction markers before it.
        positions = dict.fromkeys(partitions, 0)
        with suppress(SkeinError):
            self._post("commit", {"ack": poll_id}, {"release": _encode(positions)})

    def dead_letter(self, batch: Batch, offset: int, reason: str) -> None:
        records = _encode({batch.key: offset})
        body = {"records": records, "reason": short_reason(reason), "dead": True}
        self._post("nack", {"ack": batch.poll_id}, body)

    def _post(self, route: str, query: Query, body: object = None) -> Response:
        encoded = b"" if body is None else dump(body)
        return self._send(Call("POST", f"/consumer/{route}", lambda r: r, query, encoded))

    def _send(self, call: Call[T]) -> T:
        call.query["consumerId"] = self._id
        return self.session.run_for_service(call, ATTEMPT_TIMEOUT + call.wait)

    def _parse_poll(self, response: Response) -> Poll:
        headers = response.headers
        if "skein-damaged" in headers:
            log.warning(
                "group %s: skipped damaged offsets %s", self.group, headers["skein-damaged"]
            )
        if response.status == 204:
            return Poll(None, [], _assignment(response), retry_later="retry-after" in headers)
        poll_id = headers["skein-poll-id"]
        batches = [self._decode_batch(item, poll_id) for item in response.json() if item["records"]]
        count = sum(len(batch.records) for batch in batches)
        for batch in batches:
            batch.size = len(batch.records) * (len(response.body) // count + _RECORD_OVERHEAD)
        return Poll(poll_id, batches, _assignment(response), retry_later=False)

    def _decode_batch(self, item: dict[str, Any], poll_id: str) -> Batch:
        key = TopicPartition(item["topic"], item["partition"])
        batch = Batch(key, self._id, poll_id, out_of_order=item.get("deliveries", 1) > 1)
        for fields in item["records"]:
            record = GroupRecord(
                key.topic,
                key.partition,
                fields["offset"],
                fields["timestamp"],
                decode_data(fields["key"]),
                decode_headers(fields["headers"]) if fields["headers"] else [],
                decode_raw(fields),
                self.group,
            )
            record._batch = batch
            batch.records.append(record)
        return batch


def _assignment(response: Response) -> str | None:
    return response.headers.get("skein-assignment")


def _encode(offsets: Offsets) -> list[dict[str, object]]:
    return [{**key._asdict(), "offset": offset} for key, offset in offsets.items()]
