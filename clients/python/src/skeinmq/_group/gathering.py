"""Decides which partitions wait for more records before their next call."""

from collections.abc import Container

from .buffer import Buffer, Partition, TopicPartition


class Gathering:
    """The waits of consume_batches. Its user holds the buffer's lock.

    The records wait in the buffer like any others, so heartbeats, commits and resets treat them
    alike. A deadline outlasts a reset, or frequent rebalances could postpone a call without end.
    """

    def __init__(self, max_records: int, max_wait: float) -> None:
        self.max_records = max_records
        self.max_wait = max_wait
        self._deadlines: dict[TopicPartition, float] = {}

    def waiting(
        self, buffer: Buffer, exempt: Container[TopicPartition], now: float
    ) -> set[TopicPartition]:
        """Return the partitions that wait, and start the waits of those that have just begun to."""
        if self.max_wait == 0:
            return set()
        waiting: list[Partition] = []
        for key, partition in buffer.partitions.items():
            may_grow = partition.batches and not partition.batches[0].out_of_order
            if not may_grow or partition.draining or key in exempt:
                continue
            deadline = self._deadlines.setdefault(key, now + self.max_wait)
            if now < deadline and partition.count < self.max_records:
                waiting.append(partition)
        return _smallest_within(waiting, buffer.free_space())

    def restart(self, key: TopicPartition) -> None:
        """Give a partition a new wait, because it has had its turn."""
        self._deadlines.pop(key, None)


def _smallest_within(partitions: list[Partition], space: int) -> set[TopicPartition]:
    """Return the smallest partitions that together hold less than space.

    Waiting records thus take at most half of what the others leave, and never fill the buffer.
    A failing partition that holds much shortens only the waits of other large ones.
    """
    keys: set[TopicPartition] = set()
    for partition in sorted(partitions, key=lambda partition: partition.size):
        space -= partition.size
        if space <= 0:
            break
        keys.add(partition.key)
    return keys
