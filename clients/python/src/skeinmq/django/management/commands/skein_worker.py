"""manage.py skein_worker"""

import threading
from collections.abc import Callable
from functools import partial
from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser
from django.db import connections
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, task_backends
from django.utils.module_loading import import_string

from skeinmq._cluster import log
from skeinmq._errors import SkeinError
from skeinmq._service import TICK
from skeinmq._signals import handling_signals
from skeinmq.django._backend import SkeinBackend
from skeinmq.django._execute import closing_connections, execute
from skeinmq.django._queues import Queues


class Command(BaseCommand):
    help = "Runs the tasks of a Skein backend. At SIGINT or SIGTERM, it finishes the running ones."

    def add_arguments(self, parser: CommandParser) -> None:
        add = parser.add_argument
        add("queues", nargs="*", metavar="QUEUE", help="the default is all of QUEUES")
        add("--backend", default=DEFAULT_TASK_BACKEND_ALIAS, help="its name in TASKS")
        add("--concurrency", type=int, default=4, help="tasks at once in each queue (default: 4)")
        add("--job-timeout", type=float, metavar="SECONDS", help="fail a task that takes longer")
        add(
            "--stop-timeout",
            type=float,
            metavar="SECONDS",
            help="after a signal, return a task that takes longer to its queue",
        )

    def handle(self, *args: str, **options: Any) -> None:  # noqa: ANN401
        backend = _find_backend(options["backend"])
        names = _select_queues(backend, options["queues"])
        hooks = [import_string(path) for path in backend.options.get("HOOKS", ())]
        queues = backend._queues
        stop = threading.Event()

        def work(queue: str) -> None:
            _declare(queues, queue, stop)
            if stop.is_set():
                return
            self.stdout.write(f"Running the tasks of queue {queues.name(queue)}.")
            self.stdout.flush()
            backend.client.work(
                queues.name(queue),
                queues.topics(queue),
                partial(execute, backend, queue),
                concurrency=options["concurrency"],
                job_timeout=options["job_timeout"],
                stop_timeout=options["stop_timeout"],
                hooks=[closing_connections, *hooks],
                stop=stop,
            )

        connections.close_all()  # the system checks may have opened some
        _run_each(work, names, stop)


def _find_backend(alias: str) -> SkeinBackend:
    backend = task_backends[alias] if alias in task_backends.settings else None
    if not isinstance(backend, SkeinBackend):
        raise CommandError(f'set TASKS["{alias}"]["BACKEND"] to "skeinmq.django.SkeinBackend"')
    return backend


def _select_queues(backend: SkeinBackend, named: list[str]) -> list[str]:
    names = sorted(set(named) or backend.queues)
    if not names:
        raise CommandError("QUEUES is empty, so name the queues to run")
    for name in names:
        if backend.queues and name not in backend.queues:
            raise CommandError(f"{name!r} is not in QUEUES: {', '.join(sorted(backend.queues))}")

    usable = [name for name in names if not backend._queues.name_problem(name)]
    for name in names:
        problem = backend._queues.name_problem(name)
        if not problem:
            continue
        if named or not usable:
            raise CommandError(problem)
        log.warning("skipping a queue. %s", problem)  # it cannot have any task
    return usable


def _declare(queues: Queues, queue: str, stop: threading.Event) -> None:
    """Wait through an outage, as a running worker does."""
    while not stop.is_set():
        try:
            queues.declare(queue)
            return
        except SkeinError as error:
            if not error.transient:
                raise
            log.warning("queue %s: retrying: %s", queues.name(queue), error)
            stop.wait(1)


def _run_each(work: Callable[[str], None], names: list[str], stop: threading.Event) -> None:
    """Run a thread for each queue. A signal, or the failure of any, stops them all."""
    failures: list[Exception] = []

    def run(queue: str) -> None:
        try:
            work(queue)
        except Exception as error:
            failures.append(error)
            stop.set()

    threads = [threading.Thread(target=run, args=(name,), daemon=True) for name in names]
    with handling_signals("skein_worker", None) as signaled:
        for thread in threads:
            thread.start()
        while not stop.wait(TICK):
            if signaled is not None and signaled.is_set():
                log.warning("finishing the running tasks; signal again to exit at once")
                stop.set()
        for thread in threads:
            thread.join()
    if failures:
        raise CommandError(str(failures[0])) from failures[0]
