"""Puts concurrent produce calls into shared requests.

A call is sent at once if its topic has no request in flight. Otherwise calls gather, until those
requests have ended or half of all calls are waiting. Each call gets the response that it would have
got alone, and retries by itself.

The calls of one key form a line. Only the start of a line is ever in flight, and in one request, so
that no retry or failover can change their order. A call that backs off delays only its own line.
"""

import queue
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from typing import Any

from ._calls import OrderKey
from ._cluster import ATTEMPT_TIMEOUT, MIN_ATTEMPT_TIMEOUT, PROBLEM, Cluster
from ._http import Connections, NoResponse, Outcome, Request, Response
from ._threads import Threads

_MAX_WRITES = 128
_MAX_BYTES = 256 << 10
_MAX_REQUESTS = 4
_MAX_LONE_REQUESTS = 64
"""Applies to calls that cannot share a request."""
_UNSHARED_SECONDS = 10
"""How long calls go alone after a shared request has timed out, or an older broker rejected it."""
_MAX_OVERTAKING = 5000
"""Calls that may be sent while an earlier one is unresolved. A partition remembers 10,000
idempotency keys by default, and must still know that call's key when it is retried."""


@dataclass(eq=False, slots=True)
class _Lane:
    """The calls for one topic."""

    path: str
    calls: int = 0
    requests: int = 0
    sent: int = 0
    unshared_until: float = 0
    waiting: deque["Write"] = field(default_factory=deque)
    """Unresolved calls come first, so that they never wait behind calls that wait for them."""
    unresolved: dict["Write", int] = field(default_factory=dict)
    """The value of sent at each call's first attempt, in ascending order."""
    lines: dict[OrderKey, OrderedDict["Write", None]] = field(default_factory=dict)
    behind: set["Write"] = field(default_factory=set)
    """Calls that would be in waiting, but follow another in a line."""

    def admit(self, write: "Write") -> None:
        if write.ended:
            return
        is_first = all(next(iter(self.lines[key])) is write for key in write.keys)
        if not is_first:
            self.behind.add(write)
            return
        self.behind.discard(write)
        if write in self.unresolved:
            self.waiting.appendleft(write)
        else:
            self.waiting.append(write)

    def leave_lines(self, write: "Write") -> None:
        self.behind.discard(write)
        successors = []
        for key in write.keys:
            line = self.lines[key]
            del line[write]
            if line:
                successors.append(next(iter(line)))
            else:
                del self.lines[key]
        write.keys = ()
        for successor in successors:
            if successor in self.behind:
                self.admit(successor)

    def followers(self, first: "Write") -> Iterator["Write"]:
        """Yield the calls that can go in one request with the first of their line."""
        for key in first.keys:  # a shareable call has at most one
            for write in islice(self.lines[key], 1, None):
                shareable = write in self.behind and write.element is not None
                if not shareable or not self.may_send(write):
                    return
                if _authorization(write) != _authorization(first):
                    return
                yield write

    def mark_sent(self, write: "Write") -> None:
        write.in_flight = True
        self.behind.discard(write)
        if write not in self.unresolved:
            self.unresolved[write] = self.sent
            self.sent += 1

    def may_start(self, shareable: bool) -> bool:
        if not shareable:
            return self.requests < _MAX_LONE_REQUESTS
        # Threads arrive one by one. Without this, the first few would each use up a request.
        gathered = len(self.waiting) + len(self.behind)
        worthwhile = self.requests == 0 or gathered >= self.calls // 2
        return worthwhile and self.requests < _MAX_REQUESTS

    def suspend_sharing(self) -> None:
        self.unshared_until = time.monotonic() + _UNSHARED_SECONDS

    def may_send(self, write: "Write") -> bool:
        oldest = next(iter(self.unresolved.values()), self.sent)
        return self.sent - oldest < _MAX_OVERTAKING or write in self.unresolved


@dataclass(eq=False, slots=True)
class Write:
    """A produce call, through all of its attempts."""

    lane: _Lane
    element: bytes | None
    """Its form in a shared request, if it has one."""
    keys: Collection[OrderKey]
    deadline: float
    ended: bool = False
    in_flight: bool = False
    request: Request = field(init=False)
    deliver: Callable[[Outcome], object] = field(init=False)


class Sharer:
    def __init__(self, cluster: Cluster, connections: Connections, threads: Threads) -> None:
        self._cluster = cluster
        self._connections = connections
        self._threads = threads
        self._lock = threading.Lock()
        self._lanes: dict[str, _Lane] = {}

    def begin(
        self, path: str, element: bytes | None, keys: Collection[OrderKey], deadline: float
    ) -> Write:
        with self._lock:
            lane = self._lanes.get(path)
            if lane is None:
                lane = self._lanes[path] = _Lane(path)
            lane.calls += 1
            write = Write(lane, element, keys, deadline)
            for key in keys:
                lane.lines.setdefault(key, OrderedDict())[write] = None
        return write

    def end(self, write: Write) -> None:
        lane = write.lane
        with self._lock:
            write.ended = True
            blocked = bool(lane.waiting) and not lane.may_send(lane.waiting[0])
            lane.unresolved.pop(write, None)
            waiting = len(lane.waiting)
            lane.leave_lines(write)
            blocked |= len(lane.waiting) > waiting
            lane.calls -= 1
            if lane.calls == 0:
                del self._lanes[lane.path]
        if blocked:
            self.dispatch(lane)

    def enqueue(self, write: Write, request: Request, deliver: Callable[[Outcome], object]) -> bool:
        """Queue an attempt, and report whether it goes next. If so, dispatch must follow."""
        write.request = request
        write.deliver = deliver
        lane = write.lane
        with self._lock:
            lane.admit(write)
            return bool(lane.waiting) and lane.waiting[0] is write

    def send(self, write: Write, request: Request) -> Outcome:
        """Make an attempt, and wait for it."""
        outcomes: queue.SimpleQueue[Outcome] = queue.SimpleQueue()
        self.enqueue(write, request, outcomes.put)
        self.dispatch(write.lane, write)
        if write in write.lane.behind:
            with suppress(queue.Empty):
                return outcomes.get(timeout=max(write.deadline - time.monotonic(), 0))
            self.expire(write)
        return outcomes.get()

    def expire(self, write: Write) -> None:
        """Fail a call that is still behind others at its deadline.

        Their deadlines have passed too, so they lose their places. One of them may never end, such
        as a task of a closed event loop. A call whose last attempt may still succeed
        keeps its place.
        """
        lane = write.lane
        with self._lock:
            if write not in lane.behind:
                return
            lane.behind.remove(write)
            for first in {next(iter(lane.lines[key])) for key in write.keys}:
                may_succeed = first.in_flight or first in lane.waiting
                if first.deadline <= write.deadline and not may_succeed:
                    lane.leave_lines(first)
        write.deliver(NoResponse(TimeoutError("waited for an earlier call of its key"), sent=False))
        self.dispatch(lane)

    def dispatch(self, lane: _Lane, own: Write | None = None) -> None:
        """Start the requests that may start.

        The calling thread sends only its own lone write, so an interrupt there harms no other call.
        """
        alone = None
        while lane.waiting and (batch := self._take(lane)):
            if batch == [own]:
                alone = batch
                continue
            try:
                self._threads.start(partial(self._run, lane, batch))
            except RuntimeError:  # no thread is available, as in an atexit function
                self._run(lane, batch, start_next=False)
        if alone:
            self._run(lane, alone)

    def _take(self, lane: _Lane) -> list[Write]:
        batch: list[Write] = []
        size = 0
        now = time.monotonic()
        with self._lock:
            while lane.waiting and len(batch) < _MAX_WRITES and size < _MAX_BYTES:
                write = lane.waiting[0]
                if write.ended or now > write.deadline + MIN_ATTEMPT_TIMEOUT:
                    lane.waiting.popleft()
                    write.deliver(NoResponse(TimeoutError("waited to be sent"), sent=False))
                    continue
                shareable = write.element is not None and now >= lane.unshared_until
                if batch:
                    fits = shareable and _authorization(write) == _authorization(batch[0])
                else:
                    fits = lane.may_start(shareable)
                if not fits or not lane.may_send(write):
                    break
                batch.append(lane.waiting.popleft())
                lane.mark_sent(write)
                size += len(write.request.body)
                if not shareable:
                    break
                for follower in lane.followers(write):
                    if len(batch) >= _MAX_WRITES or size >= _MAX_BYTES:
                        break
                    batch.append(follower)
                    lane.mark_sent(follower)
                    size += len(follower.request.body)
            if batch:
                lane.requests += 1
        return batch

    def _run(self, lane: _Lane, batch: list[Write], start_next: bool = True) -> None:
        try:
            outcomes = self._exchange(lane, batch)
            for write in batch:
                write.in_flight = False
            if outcomes is None:
                with self._lock:
                    lane.suspend_sharing()
                    for write in reversed(batch):
                        lane.admit(write)
                return
        finally:
            with self._lock:
                lane.requests -= 1
            if start_next:
                self.dispatch(lane)
        for write, outcome in zip(batch, outcomes, strict=True):
            write.deliver(outcome)

    def _exchange(self, lane: _Lane, batch: list[Write]) -> list[Outcome] | None:
        """Return the outcome of each write, or None if they must go alone."""
        address = self._cluster.current
        for write in batch:
            write.request.address = address
        left = max(write.deadline for write in batch) - time.monotonic()
        request = batch[0].request
        request.timeout = min(ATTEMPT_TIMEOUT, max(left, MIN_ATTEMPT_TIMEOUT))
        if len(batch) == 1:
            return [self._send(request)]

        headers = request.headers | {"Content-Type": "application/json"}
        del headers["Idempotency-Key"]
        body = b"[%b]" % b",".join(write.element for write in batch if write.element)
        keys = [key for write in batch for key in write.keys]
        target = lane.path if len(set(keys)) == len(keys) else lane.path + "?ordered=true"
        outcome = self._send(replace(request, target=target, headers=headers, body=body))
        if _timed_out(outcome):  # one stalled partition would fail every retry of the others too
            with self._lock:
                lane.suspend_sharing()
        if isinstance(outcome, NoResponse) or outcome.status >= 500:
            return [outcome] * len(batch)
        if outcome.status >= 300:
            return None
        self._cluster.observe(outcome)
        try:
            return [_as_response(item) for item, _ in zip(outcome.json(), batch, strict=True)]
        except (ValueError, LookupError, TypeError) as error:
            return [NoResponse(error, sent=True)] * len(batch)

    def _send(self, request: Request) -> Outcome:
        outcome = self._connections.send(request)
        if isinstance(outcome, NoResponse):  # before the waiting calls go to a silent broker too
            self._cluster.move_on(request.address)
        return outcome


def _timed_out(outcome: Outcome) -> bool:
    if isinstance(outcome, NoResponse):
        return outcome.sent and isinstance(outcome.cause, TimeoutError)
    return outcome.status == 504  # from a proxy


def _authorization(write: Write) -> str | None:
    return write.request.headers.get("Authorization")


def _as_response(item: dict[str, Any]) -> Response:
    status = int(item["status"])
    if status == 200:
        return Response(status, {}, parsed=[item])
    headers = {
        "content-type": PROBLEM,
        "skein-reason": item.get("reason", ""),
        "retry-after": str(item.get("retryAfter", "")),
    }
    return Response(status, headers, parsed=item)
