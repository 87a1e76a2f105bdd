"""One run: start the cluster and the clients, inject faults, and check the history."""

import json
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from . import groups, margins, readers, transfers, writers
from .admin import Admin
from .canaries import TOPIC, Canaries
from .cancels import Cancels
from .clock import eventually, now, say
from .cluster import HOSTS, Cluster
from .configs import CONFIGS
from .faults import Nemesis
from .growth import Growth
from .history import EVENTS, TABLE, TRIMMED, History, Log, Record
from .impairments import DEFAULT_IMPAIRMENTS
from .jobs import Jobs
from .latest import Latest
from .libraries import READERS, Library
from .lookups import Lookups
from .moves import SLOWEST_COPY, Moves
from .operations import DOOMED, Operations
from .overload import Overload
from .progress import Progress, assign_victims
from .receipts import Receipts
from .registers import Offsets, Users
from .schedules import Schedules
from .schemas import Schemas
from .sqs import FIFO, SQS, STANDARD
from .store import BROKER_SETTINGS, Store
from .tiering import Tiering
from .workload import Workload


@dataclass
class Options:
    binary: str
    seed: int
    seconds: float
    calm: bool
    config: str
    sabotage: bool
    scenario: str
    faults: list[str] | None
    clients: list[str] | None
    without_key_order: bool

    def runs(self, clients: str) -> bool:
        return not self.clients or clients in self.clients


def run(options: Options, root: Path) -> History:
    history, config = History(), CONFIGS[options.config]
    combined = options.scenario == "combined"
    settings = {}
    if combined:
        settings["SKEIN_RETURN_DELAY"] = "3s" if options.seed % 4 == 0 else "500ms"
    if options.scenario == "unfinished-copy":
        settings |= SLOWEST_COPY
        config = replace(config, sizes=(3, 4, 6))
    zones = options.seed % 2 == 0
    say(f"{options.config}, seed {options.seed}, {settings}, zones {zones}")
    store = Store(root, history) if config.tiered else None
    if store:
        settings |= BROKER_SETTINGS
    cluster = Cluster(options.binary, root, config, settings, zones, history)
    w = Workload(cluster, history, recovery_seconds=15 if options.sabotage else 150)
    nemesis = Nemesis(cluster, store, history, options.seed, options.sabotage)
    if not combined:
        w.rest_seconds = 0.5  # a saturated machine would impair every broker
    if options.scenario == "unfinished-copy":
        w.rest_seconds = 2  # it has many more canaries
    victims = assign_victims(options.faults or DEFAULT_IMPAIRMENTS, config.sizes[0], options.seed)
    for i in {victim for fault, victim in victims if fault == "frozen"}:
        cluster.make_freezable(i)
    for fault, victim in victims:
        if fault == "reads" and options.scenario == "impaired":
            cluster.read_control(victim).touch()
    finished = False
    try:
        cluster.resize(config.sizes[0])
        _repeat(history, cluster.supervise, lambda: w.running, 0.5 + w.rest_seconds)
        if options.scenario == "overload":
            Overload(w).run(options.seconds)
        elif options.scenario == "growth":
            growth = Growth(
                w, options.seed, not options.without_key_order, partial(_repeat, history)
            )
            growth.run(nemesis, options.seconds)
            growth.stop()
        elif options.runs("protocols"):
            _run_workload(w, options, nemesis, victims)
        else:
            with history.outage():
                _check_moves(w, options)
            w.writing = False
            _check_replicas(w)
        finished = True
    finally:
        w.running = False
        if history.violations:
            cluster.save_goroutines("end")
        for i in list(cluster.processes):
            cluster.send(i, signal.SIGKILL)
        if history.violations or not finished:
            cluster.save_data()
            history.save(root / "history.txt")
            w.ledger.save(root / "transfers.txt")

    history.counts["compacted scans"] = len(history.scans)
    history.counts["CPU seconds of the clients"] = round(time.process_time())
    counts = dict(sorted(history.counts.items()))
    print(json.dumps({"seed": options.seed, **counts, "violations": history.violations}))
    return history


def _run_workload(
    w: Workload, options: Options, nemesis: Nemesis, victims: list[tuple[str, int]]
) -> None:
    """Runs the scenario beside the clients whose whole history is checked."""
    config = w.cluster.config
    tiering = Tiering(w)
    w.create_topics()
    margins.create_groups(w)
    writing, client_checks = _start_clients(w)
    for host in HOSTS[: max(config.sizes)] if config.tiered else []:
        _repeat(w.history, partial(tiering.watch, host), lambda: w.running)
    if options.calm:
        time.sleep(options.seconds)
    elif options.scenario == "combined":
        _combine_faults(w, nemesis, options.seconds)
    else:
        with w.history.outage():
            _check_progress(w, options, victims)
    w.writing = False
    deadline = now() + w.recovery_seconds + 10
    for thread in writing:
        thread.join(max(0, deadline - now()))
    _final_checks(w, client_checks)
    if config.tiered:
        tiering.check()


def _combine_faults(w: Workload, nemesis: Nemesis, seconds: float) -> None:
    last_round = now() + seconds
    time.sleep(5)
    while True:  # at least one round, however slow the start was
        with w.history.outage():
            nemesis.run_round()
            _await_recovery(w)
        if now() >= last_round or "no recovery" in w.history.violations:
            return


def _check_progress(w: Workload, options: Options, victims: list[tuple[str, int]]) -> None:
    if options.scenario == "unfinished-copy":
        _check_moves(w, options)
        _await_recovery(w)
        return
    canaries = Canaries(w)
    for step in canaries.steps():
        _repeat(w.history, step, lambda: w.writing)
    progress = Progress(w, canaries, options.seed)
    if options.scenario == "all-slow":
        progress.slow_everywhere(options.seconds)
    elif options.scenario == "shrink":
        progress.shrink(options.seconds)
    else:
        for fault, victim in victims:
            progress.impair(fault, victim, options.seconds)
    _await_recovery(w)
    progress.await_leadership(list(range(w.cluster.size)))


def _check_moves(w: Workload, options: Options) -> None:
    sys.setswitchinterval(0.05)  # each thread that waits for the GIL wakes up this often
    canaries = Canaries(w, 1)
    lookups = Lookups(canaries)
    topics = []
    steps = []
    if options.runs("protocols"):
        steps += canaries.steps()
    elif options.runs("history") or options.runs("operations"):
        steps += canaries.group_and_queue_steps()
    if options.runs("history"):
        steps += lookups.steps()
    if options.runs("operations"):
        steps += Operations(canaries).steps()
        topics.append(DOOMED)
    if steps:
        topics.append(TOPIC)
    for step in steps:
        _repeat(w.history, step, lambda: w.writing)
    libraries = [Library(canaries, language) for language in READERS if options.runs("libraries")]
    for library in libraries:
        _repeat(w.history, library.record_successes, library.is_running)
        topics.append(library.topic)

    moves = Moves(w, canaries, options.seed, topics)
    moves.run(options.seconds)
    for library in libraries:
        library.finish()
    lookups.check()
    moves.release_copies()


def _start_clients(w: Workload) -> tuple[list[threading.Thread], list[Callable[[], None]]]:
    """Returns the threads that end when writing ends, and the final checks of their clients."""

    def check_offsets(host: str) -> None:
        readers.check_log_offsets(w, host)
        groups.check_committed_offsets(w, host)
        time.sleep(0.5)

    admin, offsets, users = Admin(w), Offsets(w), Users(w)
    schemas, receipts, jobs = Schemas(w), Receipts(w), Jobs(w)
    cancels = Cancels(w)
    latest = Latest(w)
    schedules = Schedules(w)
    sqs = SQS(w)
    while_writing: list[Callable[[], None]] = [
        partial(writers.kafka_writer, w, "k1", "none", [EVENTS, TRIMMED]),
        partial(writers.kafka_writer, w, "k2", "lz4", [EVENTS, TABLE, TABLE, TRIMMED]),
        partial(writers.http_writer, w, "h1"),
        partial(readers.scanner, w),
        partial(transfers.clerk, w),
        admin.trim_and_grow,
        admin.recreate_topic,
        offsets.move_native,
        offsets.move_kafka,
        users.change,
        schemas.register,
        receipts.transact,
        cancels.operate,
        jobs.produce,
        latest.produce,
        schedules.put_again,
        sqs.produce_standard,
        sqs.produce_fifo,
        sqs.look_up,
    ]
    until_the_end: list[Callable[[], None]] = [
        partial(groups.kafka_member, w),
        partial(groups.kafka_member, w),
        partial(groups.http_poll, w, "c1"),
        partial(groups.http_poll, w, "c2"),
        *(partial(transfers.kafka_teller, w, name) for name in ("t1", "t2")),
        *(partial(transfers.http_teller, w, name) for name in ("t3", "t4")),
        partial(transfers.auditor, w),
        *[jobs.http_worker] * int(os.environ.get("NEMESIS_WORKERS", "3")),
        *[jobs.kafka_worker, jobs.book, cancels.work, latest.work] * 2,
        *(partial(sqs.work, queue) for queue in (STANDARD, FIFO, FIFO)),
        sqs.collect_dead_letters,
        *(partial(check_offsets, host) for host in HOSTS[: max(w.cluster.config.sizes)]),
    ]
    for step in until_the_end:
        _repeat(w.history, step, lambda: w.running, w.rest_seconds)
    threads = [
        _repeat(w.history, step, lambda: w.writing, w.rest_seconds) for step in while_writing
    ]
    return threads, [
        offsets.check,
        users.check,
        schemas.check,
        receipts.check,
        cancels.check,
        jobs.check,
        latest.check,
        schedules.check,
        sqs.check,
        lambda: margins.check(w),
    ]


def _repeat(
    history: History, step: Callable[[], None], active: Callable[[], bool], rest_seconds: float = 0
) -> threading.Thread:
    def loop() -> None:
        try:
            while active():
                step()
                time.sleep(rest_seconds)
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


def _final_checks(w: Workload, client_checks: list[Callable[[], None]]) -> None:
    if not eventually(lambda: not groups.behind(w), w.recovery_seconds):
        w.history.violate("no recovery", f"groups are behind: {groups.behind(w)}")
    for log in w.logs():
        w.history.check_log(log, *_final_read(w, log))
    w.history.check_groups()
    transfers.check(w)
    for check in client_checks:
        if "no recovery" not in w.history.violations:  # or each would wait in vain
            check()
    _check_replicas(w)


def _check_replicas(w: Workload) -> None:
    if not eventually(lambda: not w.cluster.problems(), 30):
        w.history.violate("verify is not clean", w.cluster.problems())


def _final_read(w: Workload, log: Log) -> tuple[int, dict[int, Record]]:
    """A partition that cannot be read counts as empty, and so as lost."""
    for _ in range(w.recovery_seconds // 15):
        if result := readers.scan_http(w, log):
            return result
        time.sleep(1)
    return 0, {}
