"""The records that a member has received and not committed. Nothing here uses the network."""

import threading
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, NamedTuple, cast

from .._records import Record

_MAX_BYTES = 64 << 20
_MAX_PARTITION_BYTES = 1 << 20


class TopicPartition(NamedTuple):
    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition}"


@dataclass(eq=False)
class GroupRecord(Record):
    """A record that was delivered to a member of a consumer group."""

    group: str
    attempts: int = 1
    """This member's attempts to handle the record, including this one."""

    _batch = cast("Batch | None", None)  # not a field, so that asdict leaves it out

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_batch": None}

    @property
    def partition_lost(self) -> bool:
        """Whether the record can no longer be committed, so that a long handler should give up."""
        return self._batch is not None and self._batch.lost


@dataclass(eq=False, slots=True)
class Batch:
    """The unfinished records of one partition from one response."""

    key: TopicPartition
    consumer_id: str
    poll_id: str
    out_of_order: bool
    """It has one record, such as a redelivered dead letter, which moves no position."""
    records: deque[GroupRecord] = field(default_factory=deque)
    size: int = 0
    """An estimate of its memory when it arrived, in bytes."""
    lost: bool = False
    handling: int = 0
    """How many of the first records are with the handler."""
    transaction_begun: int = 0
    """The offset after the last record for which the handler has begun a transaction, or 0."""
    transaction_committed: int = 0
    """The same for a transaction that is known to have succeeded."""

    def is_handling(self, records: Iterable[GroupRecord]) -> bool:
        return set(records) <= set(islice(self.records, self.handling))

    @property
    def in_doubt(self) -> bool:
        return self.transaction_begun > self.transaction_committed


@dataclass(eq=False, slots=True)
class Partition:
    key: TopicPartition
    batches: deque[Batch] = field(default_factory=deque)
    source: str = ""
    """The source of the uncommitted records."""
    committed: int = 0
    position: int = 0
    """All earlier records are finished."""
    end: int = 0
    """The offset after the last received record."""
    transactions: int = 0
    """Counts the handler calls that have committed by themselves."""
    lost: bool = False

    @property
    def is_open(self) -> bool:
        """Whether the broker waits for a commit."""
        return self.committed != self.end and not self.lost

    @property
    def in_transaction(self) -> bool:
        return bool(self.batches) and self.batches[0].transaction_begun > 0

    @property
    def size(self) -> int:
        return sum(batch.size for batch in self.batches)

    def skip_gap(self) -> None:
        """Move a committed position to the next record. The broker rejects any it has passed."""
        offsets = (batch.records[0].offset for batch in self.batches if not batch.out_of_order)
        self.committed = self.position = next(offsets, self.position)

    def lose(self) -> None:
        self.lost = True
        for batch in self.batches:
            batch.lost = True


def source_of(poll_id: str) -> str:
    """Return the broker and its session, from an id of the form [BROKER.]SESSION-NUMBER."""
    return poll_id.rpartition("-")[0]


def _broker_of(source: str) -> str:
    return source.rpartition(".")[0]


class Buffer:
    """A member's state between two resets. Its users hold lock."""

    def __init__(self, lock: "threading.RLock") -> None:
        self.lock = lock
        self.partitions: dict[TopicPartition, Partition] = {}
        """In the order of their next turns."""
        self.newest: dict[str, str] = {}
        """The id of the latest accepted response of each source."""
        self.closed: dict[str, str] = {}
        """The same for the responses that are committed as a whole."""
        self.finished_out_of_order: list[tuple[Batch, int]] = []
        self.dropped: dict[TopicPartition, str] = {}
        """The partitions of a response that was not accepted, with its id, until their release."""
        self.stale = False
        """No further record may start, and the consumer must reset. Anyone may set it."""

    def is_full(self) -> bool:
        return sum(partition.size for partition in self.partitions.values()) >= _MAX_BYTES

    def full_partitions(self) -> set[TopicPartition]:
        return {key for key, p in self.partitions.items() if p.size >= _MAX_PARTITION_BYTES}

    def add(self, poll_id: str, batches: list[Batch]) -> None:
        """Accept a response, or become stale if it shows that records were taken back."""
        source = source_of(poll_id)
        self.lose(self._rewound(source, batches))
        others = [known for known in self.newest if known != source]
        if _broker_of(source) in map(_broker_of, others):  # it has restarted
            self.stale = True
        if self.stale:
            self.dropped.update({batch.key: poll_id for batch in batches})
            return
        self.newest[source] = poll_id
        for batch in batches:
            partition = self.partitions.setdefault(batch.key, Partition(batch.key))
            partition.batches.append(batch)
            if batch.out_of_order:
                continue
            if not partition.is_open:
                partition.source = source
                partition.committed = partition.position = batch.records[0].offset
            partition.end = batch.records[-1].offset + 1

    def lose(self, partitions: Iterable[Partition]) -> None:
        for partition in partitions:
            partition.lose()
            self.stale = True

    def clear(self) -> None:
        """Free the records, which form cycles with their batches. They stay unfinished."""
        for partition in self.partitions.values():
            partition.lose()
            for batch in partition.batches:
                batch.records.clear()

    def finish(self, partition: Partition, count: int) -> None:
        """Remove the next records of a partition, so that they will be committed."""
        batch = partition.batches[0]
        for _ in range(count):
            offset = batch.records.popleft().offset
            if batch.out_of_order:
                self.finished_out_of_order.append((batch, offset))
            else:
                partition.position = offset + 1
        if not batch.records:
            partition.batches.popleft()

    def finish_transacted(self, partition: Partition) -> None:
        """Remove the records that the handler has committed by itself."""
        batch = partition.batches[0]
        end = batch.transaction_committed
        if batch.in_doubt:  # only the broker knows where the partition continues
            self.stale = True
        batch.transaction_begun = batch.transaction_committed = 0
        partition.transactions += 1
        while batch.records and batch.records[0].offset < end:
            batch.records.popleft()
            batch.handling -= 1
        if end > 0 and not batch.out_of_order:
            partition.committed = partition.position = end
        if not batch.records:
            partition.batches.popleft()

    def _rewound(self, source: str, batches: list[Batch]) -> Iterable[Partition]:
        for batch in batches:
            partition = self.partitions.get(batch.key)
            if partition is None or batch.out_of_order or not partition.is_open:
                continue
            if partition.source != source or batch.records[0].offset < partition.end:
                yield partition
