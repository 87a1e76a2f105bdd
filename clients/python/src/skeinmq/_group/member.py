"""The requests of a group's member. Each is one attempt, because the consumer's loops retry."""

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, Literal
from urllib.parse import quote

from .._calls import Call, Query, Topics, dump, segment, short_reason
from .._cluster import ATTEMPT_TIMEOUT, log
from .._errors import SkeinError
from .._http import Response
from .._records import (
    Duration,
    as_raw,
    decode_data,
    decode_headers,
    decode_raw,
    encoding_query,
    format_duration,
    load_records,
    set_schemas,
    to_milliseconds,
    to_seconds,
)
from .._session import Session
from .buffer import Batch, GroupRecord, TopicPartition
from .reports import Blocked
from .retries import Retry
from .start import Changes, TimedStart

Start = Literal["earliest", "latest"] | datetime
Offsets = Mapping[TopicPartition, int]

_REVOKED = (400, 409)
"""The statuses for records that the member no longer holds."""
_MIN_SESSION_TIMEOUT = 10
_MIN_TURN = 500
"""The fewest records of a partition in a shared response. Short runs make short batches."""
_MAX_PAUSED = 1000
_MAX_PAUSE_LENGTH = 6000
"""Proxies limit a URL to about 8 KiB."""
RECORD_OVERHEAD = 400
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
        self,
        session: Session,
        group: str,
        topic: Topics,
        start: Start,
        session_timeout: Duration,
        decode: bool,
    ) -> None:
        self._topics = [topic] if isinstance(topic, str) else list(topic)
        self.session_timeout = to_seconds("session_timeout", session_timeout)
        if not group:  # the broker would use the group "default"
            raise ValueError("group must not be empty")
        if not self._topics:
            raise ValueError("expected at least one topic")
        self._timed_starts: list[TimedStart] = []  # until the seeks are done
        if isinstance(start, datetime):
            at = to_milliseconds("from_", start)
            self._timed_starts = [TimedStart(partial(self._seek, t, at)) for t in self._topics]
            start = "earliest"  # for partitions and topics that are created later
        if start not in ("earliest", "latest"):
            raise ValueError(f'from_ must be "earliest", "latest" or a datetime, not {start!r}')
        if self.session_timeout < _MIN_SESSION_TIMEOUT:
            raise ValueError(f"session_timeout must be at least {_MIN_SESSION_TIMEOUT} seconds")
        self.session = session
        self.group = group
        self._start = start
        self._decode = decode
        self._has_reported = False  # the brokers may have a list of blocked records
        self._id = f"{session.cluster.worker_header()[:64]}-{os.urandom(8).hex()}"

    def register(self) -> None:
        for timed_start in self._timed_starts:
            timed_start.apply()
        self._timed_starts = []
        query: Query = {
            "group": self.group,
            "topic": self._topics,
            "from": self._start,
            "idleTimeout": format_duration("session_timeout", self.session_timeout),
        }
        self._post("register", query)

    def _seek(self, topic: str, milliseconds: int, options: dict[str, bool]) -> Changes:
        body = {"topic": topic, "to": "time", "time": str(milliseconds), **options}
        path = f"/groups/{segment(self.group)}/seek"
        call = Call(
            "POST", path, lambda response: list(response.json()["positions"]), body=dump(body)
        )
        return self.session.run_for_service(call, ATTEMPT_TIMEOUT)

    def heartbeat(self, blocked: Blocked | None = None) -> str | None:
        """Return a hash of the member's partitions."""
        call = Call("POST", "/consumer/heartbeat", _assignment, urgent=True)
        if blocked:
            self._has_reported = True
        if blocked is not None and self._has_reported:
            call.body = dump({"blocked": blocked})
            call.names_worker = True
        assignment = self._send(call)
        if blocked == []:
            self._has_reported = False
        return assignment

    def look_up_assignment(self) -> list[TopicPartition]:
        def parse(response: Response) -> list[TopicPartition]:
            owned = [p for p in response.json()["partitions"] if p.get("owner") == self._id]
            return sorted(TopicPartition(p["topic"], p["partition"]) for p in owned)

        call = Call("GET", f"/groups/{segment(self.group)}", parse)
        return self.session.run_for_service(call, ATTEMPT_TIMEOUT)

    def leave(self) -> None:
        """Let other members take over at once. If this fails, the session expires."""
        with suppress(SkeinError):
            self._post("goodbye", {})

    def poll(
        self,
        ahead: list[str],
        paused: list[TopicPartition],
        max_records: int,
        max_bytes: int,
        wait: float,
    ) -> Poll:
        """Continue after the responses in ahead, and release all others."""
        query: Query = {
            "ack": "none",
            "ahead": ",".join(ahead) or None,
            **encoding_query(self._decode),
            "maxRecords": max_records,
            "maxBytes": max_bytes,
            "wait": format_duration("wait", wait),
        }
        call = Call("POST", "/consumer/poll", self._parse_poll, query, wait=wait)
        pause = ",".join(map(str, paused[:_MAX_PAUSED]))
        if len(pause) + len("%2F%2C") * len(paused) > _MAX_PAUSE_LENGTH:
            call.body = dump({"pause": pause})
        elif pause:
            query["pause"] = pause
        call.headers["Accept"] = "application/vnd.skein.records+json"
        call.headers["Poll-Min-Turn"] = str(_MIN_TURN)
        return self._send(call)

    def commit_responses(self, poll_id: str) -> bool:
        """Commit a source's responses up to poll_id, and report whether all were accepted."""
        response = self._try_commit(poll_id, None)
        return response is not None and "skein-refused" not in response.headers

    def commit(self, poll_id: str, positions: Offsets, out_of_order: Offsets) -> bool:
        """Commit all or nothing, and report whether the member still held the records."""
        body = {"positions": _encode(positions), "records": _encode(out_of_order)}
        return self._try_commit(poll_id, body) is not None

    def is_revoked(self, poll_id: str, partition: TopicPartition) -> bool:
        """Report whether the broker has taken back a partition's records in a response."""
        response = self._try_commit(poll_id, {"check": True})
        if response is None:
            return True
        refused = response.headers.get("skein-refused", "").split(",")
        return str(partition) in map(str.strip, refused)

    def _try_commit(self, poll_id: str, body: object) -> Response | None:
        try:
            return self._post("commit", {"ack": poll_id}, body)
        except SkeinError as error:
            if error.status not in _REVOKED:
                raise
        return None

    def release(self, poll_id: str, partitions: Iterable[TopicPartition]) -> None:
        """Give up the partitions' uncommitted records."""
        # The offset of the first record would keep the transaction markers before it.
        positions = dict.fromkeys(partitions, 0)
        self._post("commit", {"ack": poll_id}, {"release": _encode(positions)})

    def dead_letter(self, batch: Batch, retry: Retry, reason: str) -> None:
        records = _encode({batch.key: retry.offset})
        body = dump({"records": records, "reason": short_reason(reason), "dead": True})
        call = Call("POST", "/consumer/nack", lambda _: None, {"ack": batch.poll_id}, body)
        call.names_worker = True
        call.headers["Nack-Attempts"] = str(retry.failures)
        if retry.location is not None:
            call.headers["Nack-Location"] = quote(retry.location)
        self._send(call)

    def _post(self, route: str, query: Query, body: object = None) -> Response:
        encoded = b"" if body is None else dump(body)
        return self._send(Call("POST", f"/consumer/{route}", lambda r: r, query, encoded))

    def _send[T](self, call: Call[T]) -> T:
        call.query["consumerId"] = self._id
        return self.session.run_for_service(call, ATTEMPT_TIMEOUT + call.wait)

    def _parse_poll(self, response: Response) -> Poll:
        headers = response.headers
        if "skein-damaged" in headers:
            log.warning(
                "group %s: skipped damaged offsets %s", self.group, headers["skein-damaged"]
            )
        if "skein-skipped" in headers:
            self._log_skipped(headers["skein-skipped"])
        if response.status == 204:
            return Poll(None, [], _assignment(response), retry_later="retry-after" in headers)
        poll_id = headers["skein-poll-id"]
        items = load_records(response.body, self._decode)
        batches = [self._decode_batch(item, poll_id) for item in items if item["records"]]
        _estimate_sizes(batches, len(response.body))
        return Poll(poll_id, batches, _assignment(response), retry_later=False)

    def _log_skipped(self, header: str) -> None:
        text = (
            "group %s: %s: skipped offsets %s to %d, "
            "which retention deleted before they were consumed"
        )
        for name, first, end in re.findall(r"([^,\s]+):(\d+)-(\d+)", header):
            log.warning(text, self.group, name, first, int(end) - 1)

    def _decode_batch(self, item: dict[str, Any], poll_id: str) -> Batch:
        topic, partition = key = TopicPartition(item["topic"], item["partition"])

        batch = Batch(key, self._id, poll_id, out_of_order=item.get("deliveries", 1) > 1)
        items = item["records"]
        for fields in map(as_raw, items) if self._decode else items:
            record_key = fields["key"]
            record = GroupRecord(
                topic,
                partition,
                fields["offset"],
                fields["timestamp"],
                decode_data(record_key) if type(record_key) is dict else record_key,
                decode_headers(fields["headers"]) if fields["headers"] else [],
                decode_raw(fields),
                self.group,
            )
            record._batch = batch
            batch.records.append(record)
            if self._decode:
                set_schemas(record, fields)
        return batch


def _estimate_sizes(batches: list[Batch], response_bytes: int) -> None:
    """Charge each batch its values, and for each record an equal part of the rest."""
    for batch in batches:
        batch.size = sum([len(record.raw) for record in batch.records if record.raw])
    rest = max(response_bytes - sum(batch.size for batch in batches), 0)
    count = sum(len(batch.records) for batch in batches)
    for batch in batches:
        batch.size += len(batch.records) * (rest // count + RECORD_OVERHEAD)


def _assignment(response: Response) -> str | None:
    return response.headers.get("skein-assignment")


def _encode(offsets: Offsets) -> list[dict[str, object]]:
    return [{**key._asdict(), "offset": offset} for key, offset in offsets.items()]
