"""Transfers between accounts: what was ordered and booked, and the checks on it.

A clerk writes orders in Kafka transactions. Two groups of tellers book each order as a debit and a
credit: one group with Kafka transactions, and one with atomic HTTP requests.
"""

import json
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any, NamedTuple

from .history import History, Log

ORDERS, DEBITS, CREDITS = "orders", "debits", "credits"
PARTITIONS = 3
LOGS = [Log(topic, p) for topic in (ORDERS, DEBITS, CREDITS) for p in range(PARTITIONS)]
KAFKA_TELLERS, HTTP_TELLERS = "kafka-tellers", "http-tellers"


class Entry(NamedTuple):
    """An order, or its debit or credit."""

    batch: int  # the clerk's transaction
    item: int
    batch_size: int
    source: int
    target: int
    amount: int
    doomed: bool  # its transaction is never committed
    teller: str = ""  # the group that booked it

    def encode(self) -> str:
        return json.dumps(self._asdict())

    def bookings(self, teller: str, doomed: bool) -> list[tuple[str, str, Entry]]:
        """Returns the topic, the key and the value of the order's debit and credit."""
        entry = self._replace(teller=teller, doomed=doomed)
        return [(DEBITS, str(self.source), entry), (CREDITS, str(self.target), entry)]


class Ledger:
    def __init__(self, history: History) -> None:
        self.history = history
        self.committed: set[int] = set()  # batches whose commit was acknowledged
        self.seen: dict[tuple[Log, int], Entry] = {}  # by any reader of committed records
        self.audited: set[tuple[Log, int]] = set()  # by the Kafka consumer that reads everything

    def observe(self, source: str, log: Log, offset: int, value: dict[str, Any]) -> Entry:
        entry = Entry(**value)
        self.history.counts[source] += 1
        if entry.doomed:
            self.history.violate("an aborted record was read", f"{log}@{offset} ({source})")
        if self.seen.setdefault((log, offset), entry) != entry:
            self.history.violate("two values at one offset", f"{log}@{offset} ({source})")
        return entry

    def save(self, path: Path) -> None:
        """Writes the acknowledged transactions, and the entries that any reader has seen."""
        with open(path, "w") as file:
            print("committed", *sorted(self.committed), file=file)
            for (log, offset), entry in sorted(self.seen.copy().items()):
                print("entry", log, offset, entry.encode(), file=file)

    def differences(self, final: dict[tuple[Log, int], Entry]) -> dict[str, str]:
        """Compares a complete read with the history. Returns an example for each kind of fault."""
        by_topic: dict[str, Counter[Entry]] = defaultdict(Counter)
        for (log, _), entry in final.items():
            by_topic[log.topic][entry] += 1
        orders = by_topic[ORDERS]
        sizes = Counter(order.batch for order in orders.elements())
        expected = Counter(
            order._replace(teller=teller)
            for order in orders
            for teller in (KAFKA_TELLERS, HTTP_TELLERS)
        )
        faults: dict[str, list[Any]] = {
            "a record that was read is gone": list(set(self.seen) - set(final)),
            "read_committed missed a record": list(set(final) - self.audited),
            "a committed transaction is lost": list(self.committed - set(sizes)),
            "a transaction is torn": [o for o in orders if sizes[o.batch] != o.batch_size],
        }
        for topic in (DEBITS, CREDITS):
            faults[f"{topic} are missing"] = list(expected - by_topic[topic])
            faults[f"{topic} have no order"] = list(set(by_topic[topic]) - set(expected))
            faults[f"{topic} are repeated"] = [e for e, n in by_topic[topic].items() if n > 1]
        return {kind: f"{len(all_)}, such as {all_[0]}" for kind, all_ in faults.items() if all_}
