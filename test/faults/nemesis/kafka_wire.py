"""Kafka requests to one chosen broker.

A client library would ask only the leader, and librdkafka's admin client crashes under faults.
"""

import contextlib
import socket
import struct
from typing import Any

from .cluster import KAFKA_PORT
from .history import Log

LATEST, EARLIEST = -1, -2


def list_offsets(host: str, logs: list[Log], timestamp: int) -> dict[Log, int]:
    """Returns the offsets of those partitions of one topic that had no error."""
    topic, rows = logs[0].topic, [struct.pack(">iq", log.partition, timestamp) for log in logs]
    body = struct.pack(">i", -1) + _one_topic(topic, rows)
    response = _request(host, 2, 1, body, len(rows), ">ihqq")
    return {Log(topic, p): offset for p, error, _, offset in response if not error}


def fetch_batch(host: str, log: Log, offset: int) -> range:
    """Returns the offsets of the first record batch of a fetch, or none after an error."""
    limits = struct.pack(">iiiib", -1, 500, 1, 1, 0)  # replica, wait, min and max bytes, isolation
    body = limits + _one_topic(log.topic, [struct.pack(">iqi", log.partition, offset, 1)])
    response = _exchange(host, 1, 4, body)
    partition_at = 8 + len(_one_topic(log.topic, []))  # after the correlation id and throttle time
    batch_at = partition_at + struct.calcsize(">ihqqii")
    if len(response) <= batch_at:
        return range(0)
    base_offset, last_delta = struct.unpack_from(">q15xi", response, batch_at)
    return range(base_offset, base_offset + last_delta + 1)


def committed_offsets(host: str, group: str, logs: list[Log]) -> dict[Log, int]:
    """Like list_offsets, for OffsetFetch. The commits must have no metadata."""
    topic, rows = logs[0].topic, [struct.pack(">i", log.partition) for log in logs]
    response = _request(host, 9, 1, _string(group) + _one_topic(topic, rows), len(rows), ">iqhh")
    return {Log(topic, p): offset for p, offset, _, error in response if not error}


def commit(host: str, group: str, log: Log, offset: int) -> bool:
    """Commits from outside the group, and reports whether the broker confirmed it."""
    member = struct.pack(">i", -1) + _string("") + struct.pack(">q", -1)
    offsets = _one_topic(log.topic, [struct.pack(">iq", log.partition, offset) + _string("")])
    return (log.partition, 0) in _request(host, 8, 2, _string(group) + member + offsets, 1, ">ih")


def delete_records(host: str, log: Log, offset: int) -> bool:
    """Reports whether the broker confirmed that the log now starts at offset."""
    body = _one_topic(log.topic, [struct.pack(">iq", log.partition, offset)])
    timeout_ms = struct.pack(">i", 2000)
    return (log.partition, offset, 0) in _request(host, 21, 0, body + timeout_ms, 1, ">iqh")


def _string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def _one_topic(topic: str, rows: list[bytes]) -> bytes:
    return struct.pack(">i", 1) + _string(topic) + struct.pack(">i", len(rows)) + b"".join(rows)


def _request(host: str, key: int, version: int, body: bytes, rows: int, layout: str) -> list[Any]:
    """Returns the fixed-size rows that end the response, or none if there is no response."""
    response = _exchange(host, key, version, body)
    with contextlib.suppress(struct.error):
        return list(struct.iter_unpack(layout, response[-rows * struct.calcsize(layout) :]))
    return []


def _exchange(host: str, key: int, version: int, body: bytes) -> bytes:
    """Returns the response, which is empty after a failure."""
    request = struct.pack(">hhih", key, version, 0, -1) + body
    with (
        contextlib.suppress(OSError, struct.error),
        socket.create_connection((host, KAFKA_PORT), 3) as connection,
        connection.makefile("rb") as stream,
    ):
        connection.sendall(struct.pack(">i", len(request)) + request)
        return stream.read(*struct.unpack(">i", stream.read(4)))
    return b""
