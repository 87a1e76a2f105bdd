"""Puts concurrent produce calls into shared requests.

A call is sent at once if its topic has no request in flight. Otherwise calls gather, until those
requests have ended or half of all calls are waiting. Each call gets the response that it would have
got alone, and retries by itself.

The calls of one key form a line. Only the start of a line is ever in flight, and in one request, so
that no retry or failover can change their order. A call's timeout starts again whenever its line
advances, so a long line is slow but does not fail.

A shared request ends with its slowest partition, so one without a leader delays all of its calls by
seconds. A call's pause between attempts delays only its own line.

Batches and large records gain nothing from sharing, so they share only to keep a line moving.
"""

import math
import queue
import threading
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, islice
from typing import Any

from ._calls import Element, OrderKey
from ._cluster import ATTEMPT_TIMEOUT, MAX_TIMEOUT, MIN_ATTEMPT_TIMEOUT, PROBLEM, Cluster
from ._http import Connections, NoResponse, Outcome, Request, Response
from ._threads import Threads

_MAX_WRITES = 128
_MAX_RECORDS = 16384
_MAX_SMALL_BYTES = 32 << 10
_MAX_BYTES = 256 << 10
_MAX_LINE_BYTES = 4 << 20
"""Applies to calls that would otherwise wait for the request."""
_MAX_REQUESTS = 4
_MAX_LONE_REQUESTS = 64
"""Applies to requests that do not start with a small call."""
_UNSHARED_SECONDS = 10
"""How long calls go alone after a shared request has timed out or was rejected."""
_MAX_OVERTAKING = 5000
"""Calls that may be sent while an earlier one is unresolved. A partition remembers 10,000
idempotency keys by default, and must still know that call's key when it is retried."""


@dataclass(eq=False, slots=True)
class _Line:
    """The calls of one key, oldest first."""

    writes: OrderedDict[Write, None] = field(default_factory=OrderedDict)
    deadline: float = 0
    """None of them times out before this."""
    is_failing: bool = False
    """The first call has failed, and retries without the others, which can thus be canceled."""

    @property
    def first(self) -> Write:
        return next(iter(self.writes))


@dataclass(eq=False, slots=True)
class _Lane:
    """The calls for one topic."""

    path: str
    calls: int = 0
    requests: int = 0
    sent: int = 0
    unshared_until: float = 0
    max_line_bytes: int = _MAX_LINE_BYTES
    waiting: deque[Write] = field(default_factory=deque)
    """Unresolved calls come first, so that they never wait behind calls that wait for them."""
    unresolved: dict[Write, int] = field(default_factory=dict)
    """The value of sent at each call's first attempt, in ascending order."""
    lines: dict[OrderKey, _Line] = field(default_factory=dict)
    behind: set[Write] = field(default_factory=set)
    """Calls that would be in waiting, but follow another in a line."""

    def admit(self, write: Write) -> None:
        if write.ended:
            return
        is_first = all(line.first is write for line in write.lines.values())
        if not is_first:
            self.behind.add(write)
            return
        self.behind.discard(write)
        if write in self.unresolved:
            self.waiting.appendleft(write)
        else:
            self.waiting.append(write)

    def leave_lines(self, write: Write) -> None:
        """The calls behind it inherit the time that it has gained in its other lines."""
        self.behind.discard(write)
        deadline = write.renew()
        successors = []
        for key, line in write.lines.items():
            if line.first is write:
                line.deadline = max(line.deadline, deadline)
                line.is_failing = False
            del line.writes[write]
            if line.writes:
                successors.append(line.first)
            else:
                del self.lines[key]
        write.lines = {}
        for successor in successors:
            if successor in self.behind:
                self.admit(successor)

    def mark_sent(self, write: Write, now: float) -> None:
        write.in_flight = True
        self.behind.discard(write)
        if write not in self.unresolved:
            self.unresolved[write] = self.sent
            self.sent += 1
            write.last_deadline = now + MAX_TIMEOUT

    def may_share(self, write: Write, now: float) -> bool:
        if write.element is None or now < self.unshared_until:
            return False
        return write.is_small or any(len(line.writes) > 1 for line in write.lines.values())

    def may_start(self, write: Write, now: float) -> bool:
        if not write.is_small or not self.may_share(write, now):
            return self.requests < _MAX_LONE_REQUESTS
        # Threads arrive one by one. Without this, the first few would each use up a request.
        gathered = len(self.waiting) + len(self.behind)
        worthwhile = self.requests == 0 or gathered >= self.calls // 2
        return worthwhile and self.requests < _MAX_REQUESTS

    def suspend_sharing(self) -> None:
        self.unshared_until = time.monotonic() + _UNSHARED_SECONDS

    def share_less(self, rejected: _Load) -> None:
        """Give up the likeliest cause of a rejection. Proxies limit the size of a body."""
        if rejected.size > _MAX_BYTES:
            self.max_line_bytes = max(rejected.size // 4, _MAX_BYTES)
        else:
            self.suspend_sharing()

    def may_send(self, write: Write) -> bool:
        oldest = next(iter(self.unresolved.values()), self.sent)
        return self.sent - oldest < _MAX_OVERTAKING or write in self.unresolved


@dataclass(eq=False, slots=True)
class Write:
    """A produce call, through all of its attempts."""

    lane: _Lane
    element: Element | None
    deadline: float
    last_deadline: float = math.inf
    """Bounds deadline once the call was sent, because brokers forget its idempotency key."""
    lines: dict[OrderKey, _Line] = field(default_factory=dict)
    ended: bool = False
    in_flight: bool = False
    request: Request = field(init=False)
    deliver: Callable[[Outcome], object] = field(init=False)

    @property
    def records(self) -> int:
        return self.element.records if self.element else 1

    @property
    def is_batch(self) -> bool:
        return self.records > 1

    @property
    def is_small(self) -> bool:
        return not self.is_batch and len(self.request.body) <= _MAX_SMALL_BYTES

    def extend(self, deadline: float) -> None:
        self.deadline = max(self.deadline, min(deadline, self.last_deadline))

    def renew(self) -> float:
        """Credit the call with the progress of its lines, and return its deadline."""
        for line in self.lines.values():
            self.extend(line.deadline)
        return self.deadline

    def predecessors(self) -> Iterator[Write]:
        """Yield the first call of each of its lines, and so on for the lines of those calls."""
        seen = {self}
        pending = deque([self])
        while pending:
            for line in pending.popleft().lines.values():
                if line.first not in seen:
                    seen.add(line.first)
                    pending.append(line.first)
                    yield line.first


class _Load:
    """The calls of one request. It is filled under the lock."""

    def __init__(self, lane: _Lane) -> None:
        self.writes: list[Write] = []
        self.size = 0
        self.has_batches = False
        self.ordered = False
        self._lane = lane
        self._now = time.monotonic()
        self._records = 0
        self._rest: dict[_Line, Iterator[Write]] = {}
        self._next: dict[_Line, Write | None] = {}  # the oldest call that is not in the request

    def fits(self, write: Write, follows: bool = False) -> bool:
        lane = self._lane
        if not lane.may_send(write):
            return False
        if not self.writes:
            return lane.may_start(write, self._now)
        first = self.writes[0]
        max_bytes = lane.max_line_bytes if follows or not write.is_small else _MAX_BYTES
        return (
            len(self.writes) < _MAX_WRITES
            and self.size + len(write.request.body) <= max_bytes
            and self._records + write.records <= _MAX_RECORDS
            and _authorization(write) == _authorization(first)
            and lane.may_share(first, self._now)
            and lane.may_share(write, self._now)
        )

    def add_with_followers(self, first: Write) -> None:
        """Add a call, and those behind it that wait only for calls in this request."""
        candidates = deque(self._add(first))
        while candidates:
            write = candidates.popleft()
            is_next = all(self._next_in(line) is write for line in write.lines.values())
            is_held = any(line.is_failing for line in write.lines.values())
            may_follow = is_next and not is_held and write in self._lane.behind
            if may_follow and self.fits(write, follows=True):
                self.ordered = True
                candidates.extend(self._add(write))

    def _next_in(self, line: _Line) -> Write | None:
        return self._next.get(line, line.first)

    def _add(self, write: Write) -> list[Write]:
        """Return the calls that directly follow it."""
        write.renew()
        self._lane.mark_sent(write, self._now)
        self.writes.append(write)
        self.size += len(write.request.body)
        self.has_batches |= write.is_batch
        self._records += write.records
        for line in write.lines.values():
            if line not in self._rest:
                self._rest[line] = islice(line.writes, 1, None)
            self._next[line] = next(self._rest[line], None)
        successors = dict.fromkeys(self._next[line] for line in write.lines.values())
        return [successor for successor in successors if successor]


class Sharer:
    def __init__(self, cluster: Cluster, connections: Connections, threads: Threads) -> None:
        self._cluster = cluster
        self._connections = connections
        self._threads = threads
        self._lock = threading.Lock()
        self._lanes: dict[str, _Lane] = {}

    def begin(
        self, path: str, element: Element | None, keys: Collection[OrderKey], deadline: float
    ) -> Write:
        with self._lock:
            lane = self._lanes.get(path)
            if lane is None:
                lane = self._lanes[path] = _Lane(path)
            lane.calls += 1
            write = Write(lane, element, deadline)
            for key in keys:
                line = write.lines[key] = lane.lines.setdefault(key, _Line())
                line.writes[write] = None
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
        left = write.deadline - time.monotonic() if write in write.lane.behind else None
        while left is not None:
            with suppress(queue.Empty):
                return outcomes.get(timeout=max(left, 0))
            left = self.expire(write)
        return outcomes.get()

    def expire(self, write: Write) -> float | None:
        """Fail a call that is still behind others at its deadline, or return the seconds left.

        Their deadlines have passed too, so they lose their places. One of them may never end, such
        as a task of a closed event loop. A call whose last attempt may still succeed
        keeps its place.
        """
        lane = write.lane
        now = time.monotonic()
        with self._lock:
            if write not in lane.behind:
                return None
            for other in chain([write], write.predecessors()):  # they may wait in other lines
                write.extend(other.renew())
                if write.deadline > now:
                    return write.deadline - now
            lane.behind.remove(write)
            expired = [write]
            for first in {line.first for line in write.lines.values()}:
                may_succeed = first.in_flight or first in lane.waiting
                if first.deadline <= write.deadline and not may_succeed:
                    if first in lane.behind:  # in another line, where nothing would wake it now
                        expired.append(first)
                    lane.leave_lines(first)
        for call in expired:
            cause = TimeoutError("waited for an earlier call of its key")
            call.deliver(NoResponse(cause, sent=False))
        self.dispatch(lane)
        return None

    def dispatch(self, lane: _Lane, own: Write | None = None) -> None:
        """Start the requests that may start.

        The calling thread sends only its own lone write, so an interrupt there harms no other call.
        """
        alone = None
        while lane.waiting and (load := self._take(lane)):
            if load.writes == [own]:
                alone = load
                continue
            try:
                self._threads.start(partial(self._run, lane, load))
            except RuntimeError:  # no thread is available, as in an atexit function
                self._run(lane, load, start_next=False)
        if alone:
            self._run(lane, alone)

    def _take(self, lane: _Lane) -> _Load | None:
        load = _Load(lane)
        now = time.monotonic()
        with self._lock:
            while lane.waiting:
                write = lane.waiting[0]
                if write.ended or now > write.renew() + MIN_ATTEMPT_TIMEOUT:
                    lane.waiting.popleft()
                    write.deliver(NoResponse(TimeoutError("waited to be sent"), sent=False))
                elif load.fits(write):
                    load.add_with_followers(lane.waiting.popleft())
                else:
                    break
            if not load.writes:
                return None
            lane.requests += 1
        return load

    def _run(self, lane: _Lane, load: _Load, start_next: bool = True) -> None:
        try:
            outcomes = self._exchange(lane, load)
            with self._lock:
                self._settle(lane, load, outcomes)
        finally:
            with self._lock:
                lane.requests -= 1
            if start_next:
                self.dispatch(lane)
        if outcomes is not None:
            for write, outcome in zip(load.writes, outcomes, strict=True):
                write.deliver(outcome)

    def _settle(self, lane: _Lane, load: _Load, outcomes: list[Outcome] | None) -> None:
        for write in load.writes:
            write.in_flight = False
        if outcomes is None:
            lane.share_less(load)
            for write in reversed(load.writes):
                lane.admit(write)
            return
        deadline = time.monotonic() + self._cluster.timeout
        for write, outcome in zip(load.writes, outcomes, strict=True):
            if isinstance(outcome, Response) and outcome.status == 200:
                for line in write.lines.values():
                    line.deadline = deadline
                if len(load.writes) > 1:  # ending one by one, they would scatter their successors
                    lane.leave_lines(write)
            else:
                for line in write.lines.values():
                    line.is_failing |= line.first is write
            write.request.deadline = write.renew()

    def _exchange(self, lane: _Lane, load: _Load) -> list[Outcome] | None:
        """Return the outcome of each write, or None if the request was rejected as a whole."""
        writes = load.writes
        address = self._cluster.current
        for write in writes:
            write.request.address = address
        left = max(write.deadline for write in writes) - time.monotonic()
        request = writes[0].request
        request.timeout = min(ATTEMPT_TIMEOUT, max(left, MIN_ATTEMPT_TIMEOUT))
        if len(writes) == 1:
            return [self._send(request)]

        headers = request.headers | {"Content-Type": "application/json"}
        del headers["Idempotency-Key"]
        body = b"[%b]" % b",".join(write.element.encode() for write in writes if write.element)
        options = {"ordered": load.ordered, "batches": load.has_batches}
        query = "&".join(f"{name}=true" for name, is_set in options.items() if is_set)
        target = f"{lane.path}?{query}" if query else lane.path
        outcome = self._send(replace(request, target=target, headers=headers, body=body))
        with self._lock:
            if _timed_out(outcome):  # a stalled partition would fail every retry of the others too
                lane.suspend_sharing()
            elif isinstance(outcome, NoResponse) and load.size > _MAX_BYTES:
                lane.share_less(load)  # the rejection of an unread body can arrive as a reset
        if isinstance(outcome, NoResponse) or outcome.status >= 500:
            return [outcome] * len(writes)
        if outcome.status >= 300:
            return None
        self._cluster.observe(outcome)
        try:
            return [_as_response(item) for item, _ in zip(outcome.json(), writes, strict=True)]
        except (ValueError, LookupError, TypeError) as error:
            return [NoResponse(error, sent=True)] * len(writes)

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
        return Response(status, {}, parsed=item.get("records", [item]))
    headers = {
        "content-type": PROBLEM,
        "skein-reason": item.get("reason", ""),
        "retry-after": str(item.get("retryAfter", "")),
    }
    return Response(status, headers, parsed=item)
