"""One run: start the cluster and the clients, inject faults, and check the history."""

import json
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from . import groups, readers, transfers, writers
from .admin import Admin
from .clock import eventually, now, say
from .cluster import HOSTS, Cluster
from .faults import Nemesis
from .history import EVENTS, TABLE, TRIMMED, History, Log, Record
from .store import BROKER_SETTINGS, Store
from .tiering import Tiering
from .workload import Workload


@dataclass
class Options:
    binary: str
    seed: int
    seconds: float
    calm: bool
    tiered: bool
    sabotage: bool


def run(options: Options, root: Path) -> History:
    history = History()
    settings = {
        "SKEIN_FLUSH": "interval" if options.seed % 3 == 0 else "always",
        "SKEIN_RETURN_DELAY": "3s" if options.seed % 4 == 0 else "500ms",
    }
    zones = options.seed % 2 == 0
    say(f"seed {options.seed}, {settings}, zones {zones}")
    store = Store(root, history) if options.tiered else None
    if store:
        settings |= BROKER_SETTINGS
    last_round = now() + options.seconds
    cluster = Cluster(options.binary, root, settings, zones, history)
    w = Workload(cluster, history, recovery_seconds=15 if options.sabotage else 150)
    nemesis = Nemesis(cluster, store, history, options.seed, options.sabotage)
    tiering = Tiering(w)
    try:
        cluster.resize(3)
        w.create_topics()
        writing = _start_clients(w)
        for host in HOSTS if store else []:
            _repeat(history, partial(tiering.watch, host), lambda: w.running)
        time.sleep(options.seconds if options.calm else 8)
        while not options.calm:  # at least one round, however slow the start was
            nemesis.run_round()
            _await_recovery(w)
            if now() >= last_round or "no recovery" in history.violations:
                break
        w.writing = False
        for thread in writing:
            thread.join(w.recovery_seconds + 10)
        _final_checks(w)
        if store:
            tiering.check()
    finally:
        w.running = False
        for i in list(cluster.processes):
            cluster.send(i, signal.SIGKILL)

    history.counts["compacted scans"] = len(history.scans)
    counts = dict(sorted(history.counts.items()))
    print(json.dumps({"seed": options.seed, **counts, "violations": history.violations}))
    return history


def _start_clients(w: Workload) -> list[threading.Thread]:
    """Returns the threads that end when writing ends."""

    def supervise() -> None:
        w.cluster.supervise()
        time.sleep(0.5)

    def check_offsets(host: str) -> None:
        readers.check_log_offsets(w, host)
        groups.check_committed_offsets(w, host)
        time.sleep(0.5)

    admin = Admin(w)
    while_writing: list[Callable[[], None]] = [
        partial(writers.kafka_writer, w, "k1", "none", [EVENTS, TRIMMED]),
        partial(writers.kafka_writer, w, "k2", "lz4", [EVENTS, TABLE, TABLE, TRIMMED]),
        partial(writers.http_writer, w, "h1"),
        partial(readers.scanner, w),
        partial(transfers.clerk, w),
        admin.trim_and_grow,
        admin.recreate_topic,
    ]
    until_the_end: list[Callable[[], None]] = [
        supervise,
        partial(groups.kafka_member, w),
        partial(groups.kafka_member, w),
        partial(groups.http_poll, w, "c1"),
        partial(groups.http_poll, w, "c2"),
        *(partial(transfers.kafka_teller, w, name) for name in ("t1", "t2")),
        *(partial(transfers.http_teller, w, name) for name in ("t3", "t4")),
        partial(transfers.auditor, w),
        *(partial(check_offsets, host) for host in HOSTS),
    ]
    for step in until_the_end:
        _repeat(w.history, step, lambda: w.running)
    return [_repeat(w.history, step, lambda: w.writing) for step in while_writing]


def _repeat(
    history: History, step: Callable[[], None], active: Callable[[], bool]
) -> threading.Thread:
    def loop() -> None:
        try:
            while active():
                step()
        except Exception as error:
            history.violate("a client crashed", f"{step}: {error!r}")
            raise

    thread = threading.Thread(target=loop, daemon=True)
    thread.start()
    return thread


def _await_recovery(w: Workload) -> None:
    """Waits until every partition has taken a new record and the cluster verifies."""
    healed, before = now(), w.history.snapshot()

    def stalled() -> list[Log]:
        return [log for log in w.logs() if w.history.end(log) <= before.get(("end", log), 0)]

    if not eventually(lambda: not stalled() and not w.cluster.problems(), w.recovery_seconds):
        w.history.violate("no recovery", f"stalled: {stalled()}; verify: {w.cluster.problems()}")
    say(f"recovery took {now() - healed:.1f} s")


def _final_checks(w: Workload) -> None:
    if not eventually(lambda: not groups.behind(w), w.recovery_seconds):
        w.history.violate("no recovery", f"groups are behind: {groups.behind(w)}")
    for log in w.logs():
        w.history.check_log(log, *_final_read(w, log))
    w.history.check_groups()
    transfers.check(w)
    if not eventually(lambda: not w.cluster.problems(), 30):
        w.history.violate("verify is not clean", w.cluster.problems())


def _final_read(w: Workload, log: Log) -> tuple[int, dict[int, Record]]:
    """A partition that cannot be read counts as empty, and so as lost."""
    for _ in range(w.recovery_seconds // 15):
        if result := readers.scan_http(w, log):
            return result
        time.sleep(1)
    return 0, {}
