"""The scenario in which a topic that keeps key order grows twice, while its readers are behind.

Each library, and plain HTTP, writes the values 1, 2, 3... of its own keys, and reads all keys in a
group of its own. A queue with key order reads them too. The first growth happens while the cluster
scales, and its pause is measured. The second happens during combined faults, which stop writes by
themselves.

A program programs/keyed* takes the brokers' URLs, the topic and its keys. It prints "wrote KEY N"
for each receipt. After a line on its input it also consumes, and prints "read KEY N".
"""

import itertools
import random
import subprocess
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from . import libraries
from .clock import await_tick, eventually, now, say
from .faults import Nemesis
from .transfers import RECORDS_JSON
from .workload import Workload

TOPIC, QUEUE, HTTP = "keyed", "queue", "HTTP"
LANGUAGES = ("Go", "Python", "TypeScript")
READERS = (*LANGUAGES, HTTP, QUEUE)
KEYS_PER_WRITER = 6
BACKLOG_PER_KEY = 12  # records before each growth
WRITE_INTERVAL_SECONDS = 0.25
MAX_PAUSE_SECONDS = 5

# In each sequence of partition counts, one is no multiple of the one before.
COUNTS = [(3, 6, 7), (3, 12, 17), (3, 4, 8), (2, 5, 10), (4, 8, 11)]

Repeat = Callable[[Callable[[], None], Callable[[], bool]], threading.Thread]


def keys_of(writer: str) -> list[str]:
    return [f"{writer}-{i}" for i in range(KEYS_PER_WRITER)]


class Growth:
    def __init__(self, w: Workload, seed: int, keep_key_order: bool, repeat: Repeat) -> None:
        self.w = w
        self.rng = random.Random(seed)
        self.keep_key_order = keep_key_order
        self.repeat = repeat
        self.lock = threading.Lock()
        # By key, the time of each receipt. The one at index i is for the value i + 1.
        self.receipts: dict[str, list[float]] = {
            key: [] for writer in (*LANGUAGES, HTTP) for key in keys_of(writer)
        }
        self.seen: dict[tuple[str, str], set[int]] = defaultdict(set)  # by reader and key
        self.programs: list[subprocess.Popen[str]] = []

    def run(self, nemesis: Nemesis, seconds: float) -> None:
        first, second, third = self.rng.choice(COUNTS)
        self._create(first)
        self._start_writers()
        self._await_writes(BACKLOG_PER_KEY)

        self.w.cluster.resize(self.w.cluster.size + 1)
        time.sleep(self.rng.uniform(0, 3))
        began = now()
        self._grow(second)
        self._await_writes(BACKLOG_PER_KEY)
        self._check_pause(began)

        self._start_readers()
        growing = threading.Timer(self.rng.uniform(0.5, 3), self._grow, [third])
        growing.start()
        last_round = now() + seconds
        while now() < last_round and "no recovery" not in self.w.history.violations:
            nemesis.run_round()
            self._await_writes(1)
            self._await(lambda: not self.w.cluster.problems(), self.w.cluster.problems)
        growing.join()
        self._await_writes(BACKLOG_PER_KEY)
        self._await_readers()

    def stop(self) -> None:
        self.w.running = False
        for program in self.programs:
            program.kill()

    def _await(self, condition: Callable[[], bool], describe: Callable[[], object]) -> None:
        if not eventually(condition, self.w.recovery_seconds):
            self.w.history.violate("no recovery", str(describe()))

    def _insist(self, method: str, path: str, body: dict[str, object]) -> None:
        def succeeds() -> bool:
            return self.w.cluster.http(method, path, body).status in (200, 201)

        self._await(succeeds, lambda: self.w.cluster.http(method, path, body))

    def _create(self, partitions: int) -> None:
        config = {"keepKeyOrder": self.keep_key_order}
        self._insist("POST", "/topics", {"name": TOPIC, "partitions": partitions, "config": config})
        settings = {"ordering": "key", "lease": "5s", "maxDeliveries": 0}
        self._insist("PUT", f"/queues/{QUEUE}", {"topics": [TOPIC], **settings})

    def _grow(self, partitions: int) -> None:
        self._insist("PATCH", f"/topics/{TOPIC}", {"partitions": partitions})
        say(f"the topic has {partitions} partitions")
        self.w.history.counts["growths"] += 1

    def _await_writes(self, records: int) -> None:
        """Waits until every key has so many more records."""
        goals = {key: len(times) + records for key, times in self.receipts.items()}

        def behind() -> list[str]:
            return [key for key, goal in goals.items() if len(self.receipts[key]) < goal]

        self._await(lambda: not behind(), lambda: f"no writes of {behind()}")

    def _check_pause(self, since: float) -> None:
        pause, key = max(
            (later - earlier, key)
            for key, times in self.receipts.items()
            for earlier, later in itertools.pairwise(list(times))
            if later >= since
        )
        self.w.history.counts["longest gap between writes in ms"] = round(pause * 1000)
        if pause > MAX_PAUSE_SECONDS:
            self.w.history.violate("writes paused", f"{pause:.1f} s for {key}")

    def _await_readers(self) -> None:
        written = {key: set(range(1, len(times) + 1)) for key, times in self.receipts.items()}

        def unread() -> list[tuple[str, str, int]]:
            with self.lock:
                return [
                    (reader, key, min(values - self.seen[reader, key]))
                    for reader in READERS
                    for key, values in written.items()
                    if not values <= self.seen[reader, key]
                ]

        self._await(lambda: not unread(), lambda: f"not read: {unread()[:20]}")

    def _wrote(self, key: str) -> None:
        self.receipts[key].append(now())
        self.w.history.counts["writes"] += 1

    def _read(self, reader: str, key: str, value: int) -> None:
        """A record may come again, but never before its predecessor."""
        with self.lock:
            seen = self.seen[reader, key]
            is_early = value > 1 and value - 1 not in seen and value not in seen
            seen.add(value)
            self.w.history.counts[f"read ({reader})"] += 1
        if is_early:
            self.w.history.violate(f"out of order ({reader})", f"{key}: {value} before {value - 1}")

    def _start_writers(self) -> None:
        root = self.w.cluster.root
        commands = {
            "Go": [str(root / "keyed")],
            "Python": [sys.executable, str(libraries.PROGRAMS / "keyed.py")],
            "TypeScript": ["node", str(root / "keyed.mjs")],
        }
        for language, command in commands.items():
            log = root / f"keyed-{language}.log"
            program = libraries.start(command, [TOPIC, *keys_of(language)], log)
            self.programs.append(program)
            self._repeat(partial(self._follow, language, program))
        for key in keys_of(HTTP):
            self._repeat(partial(self._http_write, key))

    def _start_readers(self) -> None:
        for program in self.programs:
            assert program.stdin
            print(file=program.stdin, flush=True)
        for member in ("first", "second"):
            self._repeat(partial(self._http_poll, member))
            self._repeat(self._http_work)

    def _repeat(self, step: Callable[[], None]) -> None:
        self.repeat(step, lambda: self.w.running)

    def _follow(self, language: str, program: subprocess.Popen[str]) -> None:
        assert program.stdout
        for line in program.stdout:
            operation, key, value = line.split()
            if operation == "wrote":
                self._wrote(key)
            else:
                self._read(language, key, int(value))
        if self.w.running:
            raise RuntimeError(f"the program has exited; see keyed-{language}.log")

    def _http_write(self, key: str) -> None:
        """Sends the key's next value, which is the same one again after a failure."""
        await_tick(WRITE_INTERVAL_SECONDS)
        value = len(self.receipts[key]) + 1
        path = f"/topic/{TOPIC}/messages?partitionKey={key}"
        headers = {"Idempotency-Key": f"{key}-{value}"}
        if self.w.cluster.http("POST", path, str(value), headers).status == 200:
            self._wrote(key)

    def _http_poll(self, member: str) -> None:
        cluster = self.w.cluster
        time.sleep(0.05)
        path = f"/consumer/poll?consumerId={member}&ack=none&wait=500ms&maxRecords=100"
        poll = cluster.http("POST", path, headers={"Accept": RECORDS_JSON})
        if poll.status == 409:
            options = f"group={HTTP}&topic={TOPIC}&idleTimeout=10s"
            cluster.http("PUT", f"/consumer/register?consumerId={member}&{options}")
        if poll.status != 200:
            return
        for item in poll.body:
            for record in item["records"]:
                self._read(HTTP, record["key"], record["value"])
        poll_id = poll.headers["Skein-Poll-Id"]
        cluster.http("POST", f"/consumer/commit?consumerId={member}&ack={poll_id}")

    def _http_work(self) -> None:
        path = f"/queues/{QUEUE}"
        jobs = self.w.cluster.http("POST", f"{path}/receive?topic={TOPIC}&wait=1s&maxRecords=20")
        if jobs.status != 200:
            time.sleep(0.05)
            return
        for job in jobs.body:
            self._read(QUEUE, job["key"], job["value"])
        receipts = [job["receipt"] for job in jobs.body]
        self.w.cluster.http("POST", f"{path}/ack", {"receipts": receipts})
