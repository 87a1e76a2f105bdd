"""Calls a worker's handler, in threads or in the tasks of an event loop."""

import asyncio
import contextvars
import inspect
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeGuard

from ._fork import ending_children
from ._records import Job
from ._session import Session
from ._threads import RETIRE, Inbox, Threads
from ._worker import Worker

Handler = Callable[[Job], object]


def _is_pending(result: object) -> TypeGuard[Awaitable[object]]:
    """Report whether a handler's result must be awaited."""
    if result is None:
        return False
    if inspect.isawaitable(result):
        return True
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returned a generator, which did not run")
    return False


class ThreadRunner:
    def __init__(
        self, session: Session, worker: Worker, handler: Handler, reuse_threads: bool
    ) -> None:
        self._threads = Threads()
        self._reuse_threads = reuse_threads
        self._session = session
        self._worker = worker
        self._handler = handler
        self._context = contextvars.Context()  # each job gets a copy

    def start(self, jobs: list[Job]) -> None:
        try:
            for job in jobs:
                self._threads.start(partial(self._context.copy().run, self._run, job))
        except RuntimeError:  # no thread is available, so the worker must not wait for these jobs
            self._worker.interrupt()
            raise

    def cancel(self, job: Job) -> None:
        """A thread cannot be interrupted safely. Its handler can watch job.lease_lost."""

    def is_closed(self) -> bool:
        return False

    def close(self) -> None:
        self._threads.close()

    def _run(self, job: Job) -> object:
        self._worker.started()
        failure = None
        try:
            with ending_children():
                result = self._handler(job)
            if _is_pending(result):
                self._await(job, result)
                return RETIRE
        except BaseException as error:  # sys.exit() in a handler is a failure too
            failure = error
        # A failed job may leave thread-local state, such as an open database transaction.
        succeeded = failure is None and not job.lease_lost
        self._worker.finished(job, failure)
        return None if self._reuse_threads and succeeded else RETIRE

    def _await(self, job: Job, awaitable: object) -> None:
        raise TypeError("the handler returned a coroutine, which did not run")


class TaskRunner(ThreadRunner):
    """Runs a plain def in threads, and any other handler in the event loop."""

    def __init__(
        self, session: Session, worker: Worker, handler: Handler, reuse_threads: bool
    ) -> None:
        super().__init__(session, worker, handler, reuse_threads)
        self.tasks: dict[Job, asyncio.Task[None]] = {}
        self._context = contextvars.copy_context()
        self._inbox = Inbox()
        self._in_loop = _needs_loop(handler)

    def start(self, jobs: list[Job]) -> None:
        if self._in_loop:
            self._inbox.post(partial(self._start_tasks, jobs))
        else:
            super().start(jobs)

    def cancel(self, job: Job) -> None:
        self._inbox.post(partial(self._cancel_task, job))

    def is_closed(self) -> bool:
        return self._inbox.loop.is_closed()

    def _await(self, job: Job, awaitable: object) -> None:
        self._inbox.post(partial(self._start_task, job, lambda _: awaitable))

    def _start_tasks(self, jobs: list[Job]) -> None:
        for job in jobs:
            self._start_task(job, self._handler)
        # Two turns of the loop later, a handler that awaits nothing has ended, and its ack can go
        # with the next receive.
        loop = self._inbox.loop
        loop.call_soon(loop.call_soon, self._worker.started, len(jobs))

    def _start_task(self, job: Job, handler: Handler) -> None:
        task = self._context.copy().run(self._inbox.loop.create_task, self._handle(job, handler))
        task.add_done_callback(partial(self._task_ended, job))
        self.tasks[job] = task

    def _cancel_task(self, job: Job) -> None:
        if job in self.tasks:
            self.tasks[job].cancel()

    async def _handle(self, job: Job, handler: Handler) -> None:
        with ending_children():
            result = handler(job)
            if _is_pending(result):
                await result
                return
        text = f"queue {job.queue}: the handler blocks the event loop; use def or async def"
        self._session.cluster.warn_once(text)

    def _task_ended(self, job: Job, task: "asyncio.Task[None]") -> None:
        del self.tasks[job]
        try:
            failure = task.exception()
        except asyncio.CancelledError as canceled:
            failure = canceled
        self._worker.finished(job, failure)
        if isinstance(failure, SystemExit):  # asyncio has raised it from the loop too
            self._worker.abort()


def _needs_loop(handler: Handler) -> bool:
    while isinstance(handler, partial):
        handler = handler.func
    if getattr(handler, "__name__", "") == "<lambda>":  # it may return a future of the running loop
        return True
    candidates = (handler, inspect.unwrap(handler), type(handler).__call__)
    return any(map(inspect.iscoroutinefunction, candidates))
