"""Commits the finished records of a buffer, and finds the partitions that were taken away."""

import threading
from collections.abc import Iterable
from contextlib import suppress

from .._errors import SkeinError
from .buffer import Buffer, Partition, TopicPartition, source_of
from .member import Member

_MAX_RELEASE_FAILURES = 3


class Committer:
    def __init__(self, member: Member) -> None:
        self._member = member
        self._lock = threading.Lock()  # keeps commits in order; taken before the buffer's lock
        self._release_failures = 0  # in a row

    def commit(self, buffer: Buffer, verify: bool = False) -> None:
        """Make one attempt at each source, and raise if any has failed.

        verify also commits unchanged positions, and checks the out-of-order records. Only that
        reveals a seek, a skip or a new leader to a member that is busy with earlier records.
        """
        failure = None
        with self._lock:
            with buffer.lock:
                sources = list(buffer.newest)
            for source in sources:
                try:
                    self._commit_out_of_order(buffer, source)
                    if verify:
                        self._check_out_of_order(buffer, source)
                    self._commit_source(buffer, source, verify)
                except SkeinError as error:
                    failure = error
        if failure is not None:
            raise failure

    def release(self, buffer: Buffer, running: Iterable[TopicPartition]) -> None:
        """Give up the partitions of a stale buffer that are committed and have no running call."""
        with self._lock:
            with buffer.lock:
                # After a drain, a partition can outlast its source. The next poll releases it.
                known = [p for p in buffer.partitions.values() if p.source in buffer.newest]
                held = [p for p in known if p.is_open]
                kept = set(running)
                kept.update(p.key for p in held if p.committed != p.position)
                idle = [p for p in held if p.key not in kept]
                buffer.lose(idle)
                poll_ids = {p.key: buffer.newest[p.source] for p in idle}
                for key in buffer.dropped.keys() - kept:
                    poll_ids[key] = buffer.dropped.pop(key)
            for poll_id in set(poll_ids.values()):
                keys = [key for key in poll_ids if poll_ids[key] == poll_id]
                with suppress(SkeinError):  # the reset releases them too
                    self._member.release(poll_id, keys)

    def drain(self, buffer: Buffer, running: list[Partition]) -> bool:
        """Reset a stale buffer around its running calls, or report that none can still commit."""
        with self._lock, buffer.lock:
            held = [partition for partition in running if not partition.lost]
            if held:
                buffer.drain(held)
        return bool(held)

    def release_drained(self, buffer: Buffer, partitions: list[Partition]) -> None:
        """Release and forget draining partitions, or else make the buffer stale.

        Forgetting needs the broker's confirmation, because a commit of whole responses would pass
        the forgotten records.
        """
        with self._lock:
            with buffer.lock:
                poll_ids = {
                    s: last for s, last in buffer.newest.items() if buffer.closed.get(s) != last
                }
            for source, poll_id in poll_ids.items():
                keys = [partition.key for partition in partitions if partition.source == source]
                if not keys:
                    continue
                try:
                    self._member.release(poll_id, keys)
                except SkeinError:
                    self._release_failed(buffer, source)
                    return
            self._release_failures = 0
            with buffer.lock:
                for partition in partitions:
                    buffer.forget(partition)

    def _release_failed(self, buffer: Buffer, source: str) -> None:
        buffer.stale = True
        self._release_failures += 1
        if self._release_failures >= _MAX_RELEASE_FAILURES:  # it must not stop the other sources
            self._release_failures = 0
            with buffer.lock:
                buffer.lose(p for p in buffer.partitions.values() if p.source == source)

    def _commit_source(self, buffer: Buffer, source: str, verify: bool) -> None:
        with buffer.lock:
            poll_id = buffer.newest[source]
            partitions = buffer.partitions.values()
            busy = any(source_of(b.poll_id) == source for p in partitions for b in p.batches)
            busy = busy or source in buffer.unsettled
            positions = {p: p.position for p in partitions if p.is_open and p.source == source}
            if not busy and buffer.closed.get(source) == poll_id:
                return
            # The commit of a whole response takes back the records of a partition that a
            # transaction holds. So none may begin meanwhile, and the earlier ones must be complete.
            if not busy and buffer.has_transactions:
                buffer.closing = source
        try:
            if busy or self._is_held(buffer, poll_id):
                due = [p for p in positions if verify or p.position != p.committed]
                self._commit_positions(buffer, source, due)
            else:
                self._close_responses(buffer, poll_id, positions)
        finally:
            buffer.closing = None

    def _is_held(self, buffer: Buffer, poll_id: str) -> bool:
        """Report whether a transaction may still hold a partition, as it can after its response.

        A commit of offsets shows that, because it fails then, without an effect.
        """
        source = source_of(poll_id)
        with buffer.lock:
            known = [p for p in buffer.partitions.values() if p.source == source]
            positions = {p.key: p.position for p in known if p.may_be_held}
        if not positions:
            return False
        try:
            self._member.commit(poll_id, positions, {})
        except SkeinError as error:
            return error.transient
        return False

    def _close_responses(self, buffer: Buffer, poll_id: str, ends: dict[Partition, int]) -> None:
        """Unlike a position, this also passes the transaction markers after the last record."""
        accepted = self._member.commit_responses(poll_id)
        with buffer.lock:
            buffer.closed[source_of(poll_id)] = poll_id
            if not accepted:
                buffer.stale = True
            for partition in buffer.partitions.values():
                if partition.source == source_of(poll_id):
                    partition.may_be_held = False
            for partition, end in ends.items():
                partition.committed = max(partition.committed, end)
                if partition.position == end and not partition.lost:
                    partition.skip_gap()

    def _commit_positions(self, buffer: Buffer, source: str, partitions: list[Partition]) -> None:
        with buffer.lock:
            poll_id = buffer.newest[source]
            transactions = {p: p.transactions for p in partitions if not p.in_transaction}
            positions = {partition.key: partition.position for partition in transactions}
        if not positions:
            return
        revoked = not self._member.commit(poll_id, positions, {})
        if revoked and len(positions) > 1:  # a commit is atomic, so one partition fails them all
            for partition in transactions:
                self._commit_positions(buffer, source, [partition])
            return
        with buffer.lock:
            for partition, before in transactions.items():
                if partition.in_transaction or partition.transactions != before:
                    continue  # a transaction may have overtaken this commit
                if revoked:
                    buffer.lose([partition])
                else:
                    partition.committed = positions[partition.key]

    def _check_out_of_order(self, buffer: Buffer, source: str) -> None:
        """Check the partitions whose next record has no position that a commit could verify."""
        with buffer.lock:
            heads = {p: p.batches[0] for p in buffer.partitions.values() if p.batches}
        for partition, batch in heads.items():
            if not batch.out_of_order or source_of(batch.poll_id) != source:
                continue
            revoked = self._member.is_revoked(batch.poll_id, batch.key)
            with buffer.lock:
                is_waiting = partition.batches and not partition.in_transaction
                if revoked and is_waiting:
                    partition.out_of_order_revoked = True
                    buffer.lose([partition])

    def _commit_out_of_order(self, buffer: Buffer, source: str) -> None:
        with buffer.lock:
            finished = list(buffer.finished_out_of_order)
        for batch, offset in finished:
            if source_of(batch.poll_id) != source:
                continue
            held = self._member.commit(batch.poll_id, {}, {batch.key: offset})
            if not held:
                buffer.stale = True
            with buffer.lock:
                buffer.finished_out_of_order.remove((batch, offset))
