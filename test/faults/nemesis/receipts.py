"""HTTP transactions under an Idempotency-Key, which are repeated until and after they succeed."""

import itertools
import json
import random
import time
from collections import Counter

from .clock import eventually
from .readers import read_json
from .transfers import RECORDS_JSON
from .workload import RECEIPT_LOGS, Workload


class Receipts:
    """Transaction n writes n to every partition of one topic."""

    def __init__(self, w: Workload) -> None:
        self.w = w
        self.numbers = itertools.count()
        self.offsets: dict[int, list[int]] = {}  # by transaction, from its first receipt

    def transact(self) -> None:
        n = next(self.numbers)
        while self.w.running and not self._post(n):
            time.sleep(0.3)
        time.sleep(0.2)
        self._post(max(0, n - random.randrange(5)))

    def check(self) -> None:
        wrong: list[str] = []

        def stored_once() -> bool:
            wrong.clear()
            for log in RECEIPT_LOGS:
                stored = read_json(self.w, log)
                expected = {offsets[log.partition]: n for n, offsets in self.offsets.items()}
                if lost := [n for offset, n in expected.items() if stored.get(offset) != n]:
                    wrong.append(f"{log} lacks {lost[:5]}")
                if twice := [n for n, count in Counter(stored.values()).items() if count > 1]:
                    wrong.append(f"{log} repeats {twice[:5]}")
            return not wrong

        if not eventually(stored_once, 15):
            self.w.history.violate("an HTTP transaction is not stored once", "; ".join(wrong))

    def _post(self, n: int) -> bool:
        body = "\n".join(json.dumps({**log._asdict(), "value": n}) for log in RECEIPT_LOGS)
        headers = {"Content-Type": RECORDS_JSON, "Idempotency-Key": f"receipt-{n}"}
        response = self.w.cluster.http("POST", "/transactions", body, headers)
        if response.status != 200:
            return False
        writes = sorted(response.body["writes"], key=lambda write: write["partition"])
        offsets = [write["offset"] for write in writes]
        self.w.history.counts["HTTP transactions with a key"] += 1
        if (first := self.offsets.setdefault(n, offsets)) != offsets:
            self.w.history.violate("an HTTP transaction ran twice", f"{n}: {first}, then {offsets}")
        return True
