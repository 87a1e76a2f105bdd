"""Passes the records of a turn to the application: to a handler, or through an iterator."""

import asyncio
import inspect
import queue
import sys
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Sequence
from functools import partial
from typing import Any

from .._hooks import Context, with_hooks
from .._runners import TaskRunner, ThreadRunner, is_pending, needs_loop
from .._service import Runner
from .._signals import Stop
from .._threads import Inbox
from .buffer import GroupRecord
from .consumer import Consumer
from .turn import Turn

Event = Turn | BaseException | None
"""The next turn for an iterator, or how its consumer has ended."""


class Handling:
    """Runs a consumer with a handler of records, or of lists of them."""

    def __init__(
        self,
        consumer: Consumer,
        handler: Callable[[Any], object],
        hooks: Sequence[Callable[[Any], Context]],
        batches: bool,
    ) -> None:
        if not callable(handler):
            raise TypeError(f"handler must be a function, not {type(handler).__name__}")
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("handler must not be a generator")
        self._consumer = consumer
        self._handler = handler
        self._hooks = hooks
        self._batches = batches

    def serve(self, stop: Stop | None) -> None:
        self._handler = with_hooks(self._handler, self._hooks, has_loop=False)
        ThreadRunner(self._consumer, self._run, reuse_threads=True).serve(stop)

    async def serve_async(self, stop: Stop | None) -> None:
        self._handler = with_hooks(self._handler, self._hooks, has_loop=True)
        run = self._run_async if needs_loop(self._handler) else self._run
        await TaskRunner(self._consumer, run, reuse_threads=True).serve_async(stop)

    def _run(self, turn: Turn) -> object:
        for records in self._consumer.scheduler.calls(turn):
            result = self._handler(records if self._batches else records[0])
            if result is not None and is_pending(result):
                return self._await(turn, result)
        return None

    async def _await(self, turn: Turn, result: Awaitable[object]) -> None:
        turn.task = asyncio.current_task()
        await result
        self._consumer.scheduler.returned(turn, time.monotonic())

    async def _run_async(self, turn: Turn) -> None:
        turn.task = asyncio.current_task()
        for records in self._consumer.scheduler.calls(turn):
            result = self._handler(records if self._batches else records[0])
            if is_pending(result):
                await result


class _IteratorRunner(Runner[Turn]):
    def __init__(
        self, put: Callable[[Event], object], loop: asyncio.AbstractEventLoop | None = None
    ) -> None:
        self._put = put
        self._loop = loop

    def start(self, units: list[Turn]) -> None:
        for turn in units:
            self._put(turn)

    def is_closed(self) -> bool:
        return self._loop is not None and self._loop.is_closed()


def iterate(consumer: Consumer, stop: Stop | None) -> Generator[GroupRecord]:
    events: queue.SimpleQueue[Event] = queue.SimpleQueue()
    ended = threading.Event()

    def end(failure: BaseException | None) -> None:
        events.put(failure)
        ended.set()

    consumer.start(_IteratorRunner(events.put), stop, end)
    event = None
    try:
        event = events.get()
        while isinstance(event, Turn):
            for records in consumer.scheduler.calls(event):
                yield records[0]
            turn, event = event, None
            _finish(consumer, turn)
            event = events.get()
        if event is not None:
            raise event
    finally:
        if _has_threads(consumer):
            _interrupt(consumer, event)
            ended.wait(consumer.session.cluster.timeout)


async def iterate_async(consumer: Consumer, stop: Stop | None) -> AsyncGenerator[GroupRecord]:
    inbox = Inbox()
    events: asyncio.Queue[Event] = asyncio.Queue()
    ended: asyncio.Future[None] = inbox.loop.create_future()

    def put(event: Event) -> None:
        inbox.post(partial(events.put_nowait, event))

    def end(failure: BaseException | None) -> None:
        put(failure)
        inbox.resolve(ended, None)

    consumer.start(_IteratorRunner(put, inbox.loop), stop, end)
    event = None
    try:
        event = await events.get()
        while isinstance(event, Turn):
            event.task = asyncio.current_task()
            for records in consumer.scheduler.calls(event):
                yield records[0]
            turn, event = event, None
            _finish(consumer, turn)
            event = await events.get()
        if event is not None:
            raise event
    finally:
        if _has_threads(consumer):
            _interrupt(consumer, event)
            await asyncio.wait([ended], timeout=consumer.session.cluster.timeout)


def _finish(consumer: Consumer, turn: Turn) -> None:
    if consumer.scheduler.is_forked():
        raise RuntimeError("the iterator belongs to the parent process; call records again")
    consumer.finished(turn, None)


def _has_threads(consumer: Consumer) -> bool:
    return not sys.is_finalizing() and not consumer.scheduler.is_forked()


def _interrupt(consumer: Consumer, current: Event) -> None:
    """Leave the group without committing the current record."""
    consumer.interrupt()
    if isinstance(current, Turn):
        consumer.finished(current, None)
