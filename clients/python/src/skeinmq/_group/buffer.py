"""The records that a member has received and not committed. Nothing here uses the network."""

import copy
import threading
from collections import OrderedDict, deque
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any, NamedTuple, cast

from .._records import Data, Headers, Record, header_pairs, stored_value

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

    @classmethod
    def for_test(
        cls,
        value: object,
        *,
        key: Data = None,
        headers: Headers = (),
        topic: str = "test",
        partition: int = 0,
        offset: int = 0,
        timestamp: int = 0,
        group: str = "test",
        attempts: int = 1,
    ) -> GroupRecord:
        """Return the record that a handler would get for a produced value, without a broker."""
        pairs = header_pairs(headers)
        raw = stored_value(value)
        return cls(topic, partition, offset, timestamp, key, pairs, raw, group, attempts)

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_batch": None}

    @property
    def partition_lost(self) -> bool:
        """Whether the record can no longer be committed, so that a long handler should give up."""
        return self._batch is not None and self._batch.lost


@dataclass(eq=False, slots=True)
class Batch:
    """Unfinished records of one partition, from one response or from consecutive ones."""

    key: TopicPartition
    consumer_id: str
    poll_id: str
    """Of the newest of those responses."""
    out_of_order: bool
    """It has one record, such as a redelivered dead letter, which moves no position."""
    records: deque[GroupRecord] = field(default_factory=deque)
    size: int = 0
    """An estimate of its memory, in bytes."""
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

    def take(self, records: Iterable[GroupRecord]) -> None:
        for record in records:
            record._batch = self
            self.records.append(record)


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
    may_be_held: bool = False
    """One of them is later than the last commit of whole responses, and may not be complete."""
    size: int = 0
    """The sum of its batches' sizes."""
    count: int = 0
    """The number of their records."""
    has_turn: bool = False
    lost: bool = False
    draining: bool = False
    """It starts no call. After its running one, it is committed, released and forgotten."""
    out_of_order_revoked: bool = False
    """The broker has taken back one of its out-of-order records, as for a skip."""

    @property
    def is_open(self) -> bool:
        """Whether the broker waits for a commit."""
        return self.committed != self.end and not self.lost

    @property
    def in_transaction(self) -> bool:
        return bool(self.batches) and self.batches[0].transaction_begun > 0

    def append(self, batch: Batch) -> None:
        self.batches.append(batch)
        self.size += batch.size
        self.count += len(batch.records)

    def join_batches(self, records: int) -> None:
        """Extend the first batch by the following ones, until it has that many records."""
        first = self.batches[0]
        while len(first.records) < records and len(self.batches) > 1:
            second = self.batches[1]
            in_order = not first.out_of_order and not second.out_of_order
            if not in_order or source_of(first.poll_id) != source_of(second.poll_id):
                return
            first.take(second.records)
            first.size += second.size
            first.poll_id = second.poll_id
            second.records.clear()
            del self.batches[1]

    def detach_call(self) -> Batch:
        """Leave the running call its records as lost ones, and return the batch with copies."""
        old = self.batches[0]
        new = replace(old, records=deque())
        new.take(map(copy.copy, islice(old.records, old.handling)))
        for record in new.records:
            if record.decode_error is None:
                vars(record).pop("value", None)  # the call may still change it
        new.take(islice(old.records, old.handling, None))
        old.lost = True
        old.handling = 0
        old.records = deque()
        self.batches[0] = new
        return new

    def remove(self, count: int) -> int:
        """Remove the next records of the first batch, and return the offset of the last."""
        batch = self.batches[0]
        records = batch.records
        freed = batch.size * count // len(records)
        batch.size -= freed
        self.size -= freed
        self.count -= count
        last = records.popleft()
        while count > 1:  # faster than a range for the usual single record
            last = records.popleft()
            count -= 1
        if not records:
            self.batches.popleft()
        return last.offset

    def skip_gap(self) -> None:
        """Move a committed position to the next record. The broker rejects any it has passed."""
        offsets = (batch.records[0].offset for batch in self.batches if not batch.out_of_order)
        self.committed = self.position = next(offsets, self.position)

    def lose(self) -> None:
        self.lost = True
        for batch in self.batches:
            batch.lost = True

    def free(self) -> None:
        """Free the records, which form cycles with their batches. They stay unfinished."""
        self.lose()
        if not self.has_turn:
            for batch in self.batches:
                batch.records.clear()


def source_of(poll_id: str) -> str:
    """Return the broker and its session, from an id of the form [BROKER.]SESSION-NUMBER."""
    return poll_id.rpartition("-")[0]


def _broker_of(source: str) -> str:
    return source.rpartition(".")[0]


class Buffer:
    """A member's state between two full resets. Its users hold lock."""

    def __init__(self, lock: threading.RLock) -> None:
        self.lock = lock
        self.partitions: OrderedDict[TopicPartition, Partition] = OrderedDict()
        """In the order of their next turns."""
        self.newest: dict[str, str] = {}
        """The id of the latest accepted response of each source."""
        self.closed: dict[str, str] = {}
        """The same for the responses that are committed as a whole."""
        self.finished_out_of_order: list[tuple[Batch, int]] = []
        self.dropped: dict[TopicPartition, str] = {}
        """The partitions of a response that was not accepted, with its id, until their release."""
        self.unsettled: set[str] = set()
        """The sources that may have an out-of-order record of a released partition open.

        Only a full reset releases that record, and the partition's next owner waits until then.
        If the record was forgotten, a commit of whole responses would pass it.
        """
        self.has_transactions = False
        """A handler has committed records by itself."""
        self.closing: str | None = None
        """The source whose records must not start, because its responses are being committed."""
        self.stale = False
        """No further record may start, and the consumer must reset. Anyone may set it."""

    def size(self) -> int:
        return sum(partition.size for partition in self.partitions.values())

    def is_full(self) -> bool:
        return self.size() >= _MAX_BYTES

    def free_space(self) -> int:
        return _MAX_BYTES - self.size()

    def share(self) -> int:
        """Return the bytes at which a partition pauses, which also limit a response.

        The second half of the buffer is given out in small equal parts. It thus does not fill,
        which would stop the polls for partitions that have nothing.
        """
        if self.size() < _MAX_BYTES // 2:
            return _MAX_PARTITION_BYTES
        return min(_MAX_BYTES // 4 // len(self.partitions), _MAX_PARTITION_BYTES)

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
            partition = self.partitions.get(batch.key)
            if partition is None:
                partition = self.partitions[batch.key] = Partition(batch.key)
                self.partitions.move_to_end(batch.key, last=False)  # it has not had a turn
            partition.append(batch)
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
        for partition in self.partitions.values():
            partition.free()

    def drain(self, held: list[Partition]) -> None:
        """Reset as far as possible while the held partitions have running calls.

        The next poll releases the responses of the sources that are forgotten here, and those that
        were not accepted. The other sources must release their partitions one by one.
        """
        kept = {partition.source for partition in held}
        kept.update(source_of(batch.poll_id) for p in held for batch in p.batches)
        self.newest = {source: last for source, last in self.newest.items() if source in kept}
        self.closed = {source: last for source, last in self.closed.items() if source in kept}
        self.finished_out_of_order = [
            item for item in self.finished_out_of_order if source_of(item[0].poll_id) in kept
        ]
        self.unsettled &= kept
        self.dropped.clear()
        for partition in self.partitions.values():
            partition.draining = True
        self.stale = False

    def forget(self, partition: Partition) -> None:
        """Drop a released partition. Out-of-order records cannot be released, so they stay."""
        successor = Partition(partition.key)
        for batch in partition.batches:
            source = source_of(batch.poll_id)
            if not batch.out_of_order or source not in self.newest:
                continue
            self.unsettled.add(source)
            if not partition.out_of_order_revoked:
                kept = Batch(batch.key, batch.consumer_id, batch.poll_id, True, size=batch.size)
                kept.take(map(copy.copy, batch.records))
                successor.append(kept)
        partition.free()
        self.partitions[partition.key] = successor

    def finish(self, partition: Partition, count: int) -> None:
        """Remove the next records of a partition, so that they will be committed."""
        batch = partition.batches[0]
        offset = partition.remove(count)
        if batch.out_of_order:
            self.finished_out_of_order.append((batch, offset))
        else:
            partition.position = offset + 1

    def finish_transacted(self, partition: Partition) -> None:
        """Remove the records that the handler has committed by itself."""
        batch = partition.batches[0]
        end = batch.transaction_committed
        if batch.in_doubt:  # only the broker knows where the partition continues
            self.stale = True
        batch.transaction_begun = batch.transaction_committed = 0
        partition.transactions += 1
        partition.may_be_held = True
        self.has_transactions = True
        count = sum(record.offset < end for record in islice(batch.records, batch.handling))
        if count == 0:
            return
        batch.handling -= count
        if not batch.out_of_order:
            partition.committed = partition.position = end
        partition.remove(count)

    def _rewound(self, source: str, batches: list[Batch]) -> Iterable[Partition]:
        for batch in batches:
            partition = self.partitions.get(batch.key)
            if partition is None or batch.out_of_order or not partition.is_open:
                continue
            if partition.source != source or batch.records[0].offset < partition.end:
                yield partition
