"""Calls the handler of a service, in threads or in the tasks of an event loop."""

import asyncio
import contextvars
import inspect
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from types import CoroutineType
from typing import TypeGuard

from ._fork import ending_children
from ._garbage import Collector
from ._service import HandlersHung, Runner, Service
from ._signals import Stop, handling_signals
from ._source import RECEIVE_WAIT
from ._threads import RETIRE, Inbox, Threads

type Handler[Unit] = Callable[[Unit], object]

CANCEL_SECONDS = RECEIVE_WAIT + 1
"""How long a service waits for its requests once canceled, and for handlers that have timed out."""


def is_pending(result: object) -> TypeGuard[Awaitable[object]]:
    """Report whether a handler's result must be awaited."""
    if result is None:
        return False
    if type(result) is CoroutineType or inspect.isawaitable(result):
        return True
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returned a generator, which did not run")
    return False


def needs_loop(handler: Callable[..., object]) -> bool:
    while isinstance(handler, partial):
        handler = handler.func
    if getattr(handler, "__name__", "") == "<lambda>":  # it may return a future of the running loop
        return True
    candidates = (handler, inspect.unwrap(handler), type(handler).__call__)
    return any(map(inspect.iscoroutinefunction, candidates))


class ThreadRunner[Unit](Runner[Unit]):
    def __init__(self, service: Service[Unit], handler: Handler[Unit], reuse_threads: bool) -> None:
        self._service = service
        self._handler = handler
        self._threads = Threads(around_thread=Collector(service.concurrency).around_thread)
        self._reuse_threads = reuse_threads
        self._context = contextvars.Context()  # each unit gets a copy

    def serve(self, stop: Stop | None) -> None:
        """Run the service until stop is set, or without it until a signal."""
        with handling_signals(self._service.name, stop) as event:
            self._service.run(self, event)

    def start(self, units: list[Unit]) -> None:
        try:
            for unit in units:
                self._threads.start(partial(self._context.copy().run, self._run, unit))
        except RuntimeError:  # no thread is available, so the service must not wait for these units
            self._service.interrupt()
            raise

    def close(self) -> None:
        self._threads.close()

    def _run(self, unit: Unit) -> object:
        self._service.started()
        try:
            with ending_children():
                result = self._handler(unit)
            if is_pending(result):
                self._await(unit, result)
                return RETIRE
        except BaseException as error:  # sys.exit() in a handler is a failure too
            self._raised(unit, error)
            return RETIRE  # it may have left thread-local state, such as a database transaction
        succeeded = self._service.finished(unit, None)
        return None if self._reuse_threads and succeeded else RETIRE

    def _raised(self, unit: Unit, error: BaseException) -> None:
        self._service.finished(unit, error)

    def _await(self, unit: Unit, awaitable: object) -> None:
        raise TypeError("the handler returned a coroutine, which did not run")


class TaskRunner[Unit](ThreadRunner[Unit]):
    """Runs a plain def in threads, and any other handler in the event loop."""

    def __init__(self, service: Service[Unit], handler: Handler[Unit], reuse_threads: bool) -> None:
        super().__init__(service, handler, reuse_threads)
        self._tasks: dict[Unit, asyncio.Task[None]] = {}
        self._context = contextvars.copy_context()
        self._inbox = Inbox()
        self._in_loop = needs_loop(handler)

    async def serve_async(self, stop: Stop | None) -> None:
        """Like serve. Canceling it cancels the handlers."""
        ended: asyncio.Future[BaseException | None] = self._inbox.loop.create_future()
        with handling_signals(self._service.name, stop) as event:
            self._service.start(self, event, partial(self._inbox.resolve, ended))
            try:
                failure = await asyncio.shield(ended)
            except asyncio.CancelledError:
                self._service.interrupt()
                await asyncio.wait([ended], timeout=CANCEL_SECONDS)
                await asyncio.gather(*self._tasks.values(), return_exceptions=True)
                raise
            if self._tasks:
                await asyncio.wait(self._tasks.values(), timeout=CANCEL_SECONDS)
            if isinstance(failure, HandlersHung):
                self._close_tasks()
            if failure is not None:
                raise failure

    def _close_tasks(self) -> None:
        """End the tasks that ignore a cancellation, for which asyncio.run would wait forever."""
        for task in list(self._tasks.values()):
            coroutine = task.get_coro()
            if coroutine is not None:
                with suppress(Exception):  # from the handler's clean-up
                    task.get_context().run(coroutine.close)
            task.cancel()

    def start(self, units: list[Unit]) -> None:
        if self._in_loop:
            self._inbox.post(partial(self._start_tasks, units))
        else:
            super().start(units)

    def cancel(self, unit: Unit) -> None:
        self._inbox.post(partial(self._cancel_task, unit))

    def is_closed(self) -> bool:
        return self._inbox.loop.is_closed()

    def _raised(self, unit: Unit, error: BaseException) -> None:
        if type(error) is RuntimeError:  # as asyncio raises when it is called from another thread
            self._warn("a def runs in a thread; if the handler needs the event loop, use async def")
        super()._raised(unit, error)

    def _await(self, unit: Unit, awaitable: object) -> None:
        self._inbox.post(partial(self._start_task, unit, lambda _: awaitable))

    def _start_tasks(self, units: list[Unit]) -> None:
        for unit in units:
            self._start_task(unit, self._handler)
        # Two turns of the loop later, a handler that awaits nothing has ended, and its ack can go
        # with the next receive.
        loop = self._inbox.loop
        loop.call_soon(loop.call_soon, self._service.started, len(units))

    def _start_task(self, unit: Unit, handler: Handler[Unit]) -> None:
        task = self._context.copy().run(self._inbox.loop.create_task, self._handle(unit, handler))
        task.add_done_callback(partial(self._task_ended, unit))
        self._tasks[unit] = task

    def _cancel_task(self, unit: Unit) -> None:
        if unit in self._tasks:
            self._tasks[unit].cancel()

    async def _handle(self, unit: Unit, handler: Handler[Unit]) -> None:
        with ending_children():
            result = handler(unit)
            if is_pending(result):
                await result
                return
        self._warn("the handler blocks the event loop; use def or async def")

    def _task_ended(self, unit: Unit, task: asyncio.Task[None]) -> None:
        del self._tasks[unit]
        try:
            failure = task.exception()
        except asyncio.CancelledError as canceled:
            failure = canceled
        self._service.finished(unit, failure)
        if isinstance(failure, SystemExit):  # asyncio has raised it from the loop too
            self._service.abort()

    def _warn(self, text: str) -> None:
        self._service.session.cluster.warn_once(f"{self._service.name}: {text}")
