"""A partition's use of a slot, and what its running call is doing."""

import asyncio
import math
import sys
import traceback
from dataclasses import dataclass
from types import FrameType

from .._trace import current_location
from .buffer import Batch, GroupRecord, Partition


@dataclass(eq=False, slots=True)
class Turn:
    partition: Partition
    batch: Batch | None = None
    """Has the records of the call in progress."""
    record: GroupRecord | None = None
    """The first of them."""
    since: float = math.inf
    """When that call began, or infinity once the handler has ended."""
    logged_at: float = 0
    """When a call of this turn was last logged as long."""
    thread: int = 0
    task: asyncio.Task[object] | None = None
    abandoned: bool = False

    def location(self) -> str | None:
        """Return the line at which the handler is now, if that can be found."""
        return current_location(self._awaiting_frames() or self._thread_frames())

    def _awaiting_frames(self) -> list[FrameType]:
        frames: list[FrameType] = []
        coroutine: object = self.task.get_coro() if self.task else None
        if getattr(coroutine, "cr_running", False):  # it blocks the loop
            return []
        while frame := getattr(coroutine, "cr_frame", None):
            frames.append(frame)
            coroutine = getattr(coroutine, "cr_await", None)
        return frames[::-1]

    def _thread_frames(self) -> list[FrameType]:
        innermost = sys._current_frames().get(self.thread)
        return [frame for frame, _ in traceback.walk_stack(innermost)] if innermost else []
