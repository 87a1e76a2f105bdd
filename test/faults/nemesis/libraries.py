"""Canaries that use the Python, TypeScript and Go libraries, each in a process of its own.

A program in programs/ takes the brokers' URLs, its topic and the number of partitions. It prints
"OPERATION PARTITION ID" for each success, and exits at the first error that its library reports.
"""

import os
import shutil
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path

from .canaries import PARTITIONS, Canaries
from .clock import eventually
from .cluster import HOSTS, HTTP_PORT

PROGRAMS = Path(__file__).resolve().with_name("programs")
CLIENTS = PROGRAMS.parents[3] / "clients"

READERS = {
    "Python": ["reads", "jobs"],
    "TypeScript": ["reads", "jobs", "streams"],
    "Go": ["reads", "jobs", "polls"],
}
EXACTLY_ONCE = ("reads", "streams")  # the other readers may get a record again


def build(root: Path) -> None:
    """Builds the programs in root. That may download packages, so it precedes the namespace."""
    subprocess.run(["go", "build", "-o", root / "canary", "."], cwd=PROGRAMS, check=True)
    subprocess.run(["go", "build", "-o", root / "keyed", "./keyed"], cwd=PROGRAMS, check=True)
    package = root / "node_modules" / "skeinmq"
    shutil.copytree(CLIENTS / "typescript", package, ignore=shutil.ignore_patterns("node_modules"))
    subprocess.run(["npm", "run", "--silent", "prepare"], cwd=package, check=True)
    for program in PROGRAMS.glob("*.mjs"):
        shutil.copy(program, root)


def start(command: list[str], arguments: list[str], log: Path) -> subprocess.Popen[str]:
    """Starts a program, whose first argument is the brokers' URLs."""
    urls = ",".join(f"http://{host}:{HTTP_PORT}" for host in HOSTS[:3])
    path = f"{CLIENTS / 'python' / 'src'}:{os.environ['PYTHONPATH']}"
    with open(log, "w") as errors:
        return subprocess.Popen(
            [*command, urls, *arguments],
            env=os.environ | {"PYTHONPATH": path},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            start_new_session=True,
        )


class Library:
    def __init__(self, canaries: Canaries, language: str) -> None:
        self.canaries = canaries
        self.w = canaries.w
        self.language = language
        self.topic = f"canaries-{language.lower()}"
        self.ids: dict[str, list[str]] = defaultdict(list)  # by operation
        self.w.create(self.topic, PARTITIONS)
        canaries.expect(f"{language} transactions", 1)
        for operation in ["writes", *READERS[language]]:
            canaries.expect(f"{language} {operation}")
        self.process = self._start()
        self.running = True

    def is_running(self) -> bool:
        return self.running

    def record_successes(self) -> None:
        """Returns when the program has ended."""
        assert self.process.stdout
        for line in self.process.stdout:
            operation, partition, record_id = line.split()
            self.ids[operation].append(record_id)
            self.canaries.count(f"{self.language} {operation}", int(partition))
        if self.running:
            self.running = False
            self.w.history.violate("a library call failed", f"see {self.topic}.log")

    def finish(self) -> None:
        """Checks that every reader gets all that was written so far, and ends the program."""
        written = {*self.ids["writes"], *self.ids["transactions"]}

        def missing() -> dict[str, list[str]]:
            unread = {reader: written - set(self.ids[reader]) for reader in READERS[self.language]}
            return {reader: sorted(ids)[:5] for reader, ids in unread.items() if ids}

        # A job whose delivery was lost waits for the end of its lease.
        complete = eventually(lambda: not self.running or not missing(), 40)
        if not complete:
            self.w.history.violate("a library missed records", f"{self.language}: {missing()}")
        self.running = False
        self.process.kill()
        self.process.wait()
        for reader in EXACTLY_ONCE:
            repeated = [key for key, count in Counter(self.ids[reader]).items() if count > 1]
            if repeated:
                detail = f"{self.language} {reader}: {repeated[:5]}"
                self.w.history.violate("a library repeated records", detail)

    def _start(self) -> subprocess.Popen[str]:
        root = self.w.cluster.root
        commands = {
            "Python": [sys.executable, str(PROGRAMS / "canary.py")],
            "TypeScript": ["node", str(root / "canary.mjs")],
            "Go": [str(root / "canary")],
        }
        log = root / f"{self.topic}.log"
        return start(commands[self.language], [self.topic, str(PARTITIONS)], log)
