"""Reusable threads, and the way back from them to an event loop."""

import asyncio
import queue
import threading
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial

Task = Callable[[], object]
Scope = Callable[[], AbstractContextManager[None]]

RETIRE = object()
"""A task returns this to keep its thread from being reused."""

_IDLE_SECONDS = 30


class Threads:
    """Starts each task at once, in an idle thread or a new one.

    ThreadPoolExecutor joins its threads at exit, so a hung handler would keep the process alive.
    """

    def __init__(self, around_thread: Scope = nullcontext) -> None:
        self._around_thread = around_thread  # entered in each thread, for all of its tasks
        self._lock = threading.Lock()
        # Not imported by name: gevent may replace the class after this module was imported.
        self._tasks: queue.SimpleQueue[Task | None] = queue.SimpleQueue()
        self._idle = 0  # waiting threads, less the tasks that are queued for them
        self._closed = False

    def start(self, task: Task) -> None:
        with self._lock:
            reused = self._idle > 0
            if reused:
                self._idle -= 1
        if reused:
            self._tasks.put(task)
            return
        # The thread brings its task, because a timeout or signal may interrupt the wait in start.
        threading.Thread(target=self._serve, args=([task],), name="skeinmq", daemon=True).start()

    def close(self) -> None:
        """End each thread once it is idle."""
        with self._lock:
            self._closed = True
            for _ in range(self._idle):
                self._tasks.put(None)
            self._idle = 0

    def _serve(self, first: list[Task]) -> None:
        """Take the first task out of its list, so that the Thread does not keep it alive."""
        with self._around_thread():
            while task := first.pop() if first else self._next_task():
                result = task()
                del task
                with self._lock:
                    if self._closed or result is RETIRE:
                        return
                    self._idle += 1

    def _next_task(self) -> Task | None:
        while True:
            try:
                return self._tasks.get(timeout=_IDLE_SECONDS)
            except queue.Empty:
                with self._lock:
                    if self._idle > 0:
                        self._idle -= 1
                        return None


class Inbox:
    """Runs the tasks of other threads in an event loop, which it wakes once for a burst of them."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self._tasks: deque[Task] = deque()
        self._woken = False

    def post(self, task: Task) -> None:
        self._tasks.append(task)
        if not self._woken:
            self._woken = True
            with suppress(RuntimeError):  # the loop is closed, so nobody is waiting
                self.loop.call_soon_threadsafe(self._drain)

    def resolve[T](self, future: asyncio.Future[T], result: T) -> None:
        self.post(partial(_resolve, future, result))

    def _drain(self) -> None:
        self._woken = False
        while self._tasks:
            self._tasks.popleft()()


def _resolve[T](future: asyncio.Future[T], result: T) -> None:
    if not future.cancelled():
        future.set_result(result)
