"""The client for asyncio."""

import asyncio
import contextvars
import sys
import threading
import time
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Mapping,
    Sequence,
)
from concurrent.futures import Future
from contextlib import nullcontext, suppress
from datetime import datetime
from functools import partial
from types import EllipsisType, ModuleType
from typing import Literal

from . import _calls, _declare, _manage
from ._calls import Ack, Call, IdempotencyKey, Jobs, Topics
from ._cluster import Attempts, log
from ._errors import SkeinError
from ._group.buffer import GroupRecord
from ._group.consumer import Consumer
from ._group.handlers import Handling, iterate_async
from ._group.member import Member, Start
from ._group.retries import OnExhausted, RetryPolicy
from ._hooks import BatchHook, Hook, RecordHook, with_hooks
from ._http import Outcome, Request
from ._late import LateReceives
from ._manage import Part, Resolution
from ._output import AsyncOutput
from ._records import (
    Data,
    Duration,
    Headers,
    Job,
    Message,
    Page,
    Position,
    Record,
    Schemas,
    Timestamp,
)
from ._runners import TaskRunner
from ._session import BaseClient, Session
from ._sharing import Write
from ._signals import Stop
from ._status import (
    DeadJob,
    DeadLetterResult,
    ErrorGroup,
    JobState,
    JobStatus,
    PurgeResult,
    QueueActivity,
    QueueStatus,
    ScheduleStatus,
    WorkerStatus,
)
from ._stream import Stream
from ._threads import Inbox
from ._waiting import FINISHED, JobWait
from ._worker import Worker

_MAX_REQUESTS = 64
"""Bounds the threads for requests, apart from produces and long polls."""


class AsyncClient(BaseClient):
    """Client for asyncio, with the same arguments. Use it in one event loop per process.

    Its requests run in background threads, which it reuses.
    """

    _inbox: Inbox | None = None
    _requests: asyncio.Semaphore

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the connections of this process."""
        self._close()

    async def _run[T](self, call: Call[T]) -> T:
        session = self._sessions.get()
        attempts = Attempts(self._cluster, call)
        trio = _running_trio()
        if call.shared_path is not None:
            share = partial(_share_in_trio, trio) if trio else self._share
            write = session.sharer.begin(
                call.shared_path, call.element, call.order_keys, attempts.deadline
            )
            try:
                return await _repeat(attempts, partial(share, session, write))
            finally:
                session.sharer.end(write)
        if trio:
            return await _repeat(attempts, partial(_send_in_trio, trio, session, call.wait))
        self._bind_to_loop()
        async with nullcontext() if call.wait > 0 else self._requests:
            return await _repeat(attempts, partial(self._send, session))

    def _bind_to_loop(self) -> Inbox:
        if self._inbox is None or self._inbox.loop is not asyncio.get_running_loop():
            self._inbox = Inbox()
            self._requests = asyncio.Semaphore(_MAX_REQUESTS)
        return self._inbox

    async def _send(self, session: Session, request: Request) -> Outcome:
        inbox = self._bind_to_loop()
        outcome: asyncio.Future[Outcome] = inbox.loop.create_future()
        try:
            session.threads.start(lambda: inbox.resolve(outcome, session.connections.send(request)))
        except RuntimeError:  # no thread is available, as in an atexit function
            return session.connections.send(request)
        try:
            return await outcome
        except asyncio.CancelledError:
            session.connections.cancel(request)
            raise

    def _share(self, session: Session, write: Write, request: Request) -> Awaitable[Outcome]:
        inbox = self._bind_to_loop()
        outcome: asyncio.Future[Outcome] = inbox.loop.create_future()
        is_first = session.sharer.enqueue(write, request, partial(inbox.resolve, outcome))
        if is_first:  # the other tasks that are ready can join it
            inbox.loop.call_soon(session.sharer.dispatch, write.lane)
        elif write in write.lane.behind:
            _expire_later(session, write, outcome, write.deadline - time.monotonic())
        return outcome

    async def _items[T](self, first: Call[Part[T]]) -> AsyncIterator[T]:
        call: Call[Part[T]] | None = first
        while call is not None:
            part = await self._run(call)
            for item in part.items:
                yield item
            call = _manage.following(call, part)

    async def _resolve(self, resolution: Resolution) -> DeadLetterResult:
        with resolution.running():
            async for counts in self._items(resolution.call):
                resolution.result += counts
        return resolution.result

    async def produce(
        self,
        topic: str,
        value: object,
        *,
        key: object = None,
        headers: Headers = (),
        timestamp: Timestamp | None = None,
        partition: int | None = None,
        delay: Duration | None = None,
        deliver_at: datetime | None = None,
        idempotency_key: IdempotencyKey = None,
        schema: str | int | None = None,
        key_schema: str | int | None = None,
        proto_message: str | None = None,
        key_proto_message: str | None = None,
    ) -> Position:
        """See Client.produce."""
        batch = [Message(value, key=key, headers=headers, timestamp=timestamp)]
        schemas = Schemas(schema, key_schema, proto_message, key_proto_message)
        call = _calls.produce(
            topic, batch, partition, delay, deliver_at, idempotency_key, schemas, self._dumps
        )
        return (await self._run(call))[0]

    async def produce_batch(
        self,
        topic: str,
        messages: Iterable[Message],
        *,
        partition: int | None = None,
        delay: Duration | None = None,
        deliver_at: datetime | None = None,
        idempotency_key: IdempotencyKey = None,
        schema: str | int | None = None,
        key_schema: str | int | None = None,
        proto_message: str | None = None,
        key_proto_message: str | None = None,
    ) -> list[Position]:
        """See Client.produce_batch."""
        messages = list(messages)
        schemas = Schemas(schema, key_schema, proto_message, key_proto_message)
        call = _calls.produce(
            topic, messages, partition, delay, deliver_at, idempotency_key, schemas, self._dumps
        )
        return await self._run(call) if messages else []

    async def transact(
        self,
        messages: Iterable[Message],
        *,
        ack: Ack | None = None,
        idempotency_key: IdempotencyKey = None,
        schema: str | int | None = None,
        key_schema: str | int | None = None,
        proto_message: str | None = None,
        key_proto_message: str | None = None,
    ) -> list[str | None]:
        """See Client.transact."""
        schemas = Schemas(schema, key_schema, proto_message, key_proto_message)
        call = _calls.transact(messages, ack, idempotency_key, schemas, self._dumps)
        return await self._run(call)

    async def consume(
        self,
        group: str,
        topic: Topics,
        handler: Callable[[GroupRecord], object],
        *,
        from_: Start = "earliest",
        concurrency: int = 1,
        max_attempts: int | None = None,
        on_exhausted: OnExhausted = "dead-letter",
        retry_delay: Duration = 0.1,
        retry_delay_max: Duration = 5,
        session_timeout: Duration = 10,
        stop: Stop | None = None,
        handler_timeout: Duration | None = None,
        stop_timeout: Duration | None = None,
        hooks: Sequence[RecordHook] = (),
        decode: bool = False,
    ) -> None:
        """Like Client.consume, in tasks, which a timeout cancels. A plain def runs in threads."""
        member = Member(self._sessions.get(), group, topic, from_, session_timeout, decode)
        policy = RetryPolicy(max_attempts, on_exhausted, retry_delay, retry_delay_max)
        consumer = Consumer(member, policy, concurrency, handler_timeout, stop_timeout)
        await Handling(consumer, handler, hooks, batches=False).serve_async(stop)

    async def consume_batches(
        self,
        group: str,
        topic: Topics,
        handler: Callable[[list[GroupRecord]], object],
        *,
        max_records: int = 500,
        max_wait: Duration = 0,
        from_: Start = "earliest",
        concurrency: int = 1,
        max_attempts: int | None = None,
        on_exhausted: OnExhausted = "dead-letter",
        retry_delay: Duration = 0.1,
        retry_delay_max: Duration = 5,
        session_timeout: Duration = 10,
        stop: Stop | None = None,
        handler_timeout: Duration | None = None,
        stop_timeout: Duration | None = None,
        hooks: Sequence[BatchHook] = (),
        decode: bool = False,
    ) -> None:
        """See Client.consume_batches."""
        member = Member(self._sessions.get(), group, topic, from_, session_timeout, decode)
        policy = RetryPolicy(max_attempts, on_exhausted, retry_delay, retry_delay_max)
        consumer = Consumer(
            member, policy, concurrency, handler_timeout, stop_timeout, max_records, max_wait
        )
        await Handling(consumer, handler, hooks, batches=True).serve_async(stop)

    def records(
        self,
        group: str,
        topic: Topics,
        *,
        from_: Start = "earliest",
        session_timeout: Duration = 10,
        stop: Stop | None = None,
        decode: bool = False,
    ) -> AsyncGenerator[GroupRecord]:
        """See Client.records. With contextlib.aclosing, a break waits for the last commit."""
        member = Member(self._sessions.get(), group, topic, from_, session_timeout, decode)
        return iterate_async(Consumer(member, RetryPolicy()), stop)

    async def work(
        self,
        queue: str,
        topic: Topics,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: Duration | None = None,
        stop: Stop | None = None,
        job_timeout: Duration | None = None,
        stop_timeout: Duration | None = None,
        reuse_threads: bool = False,
        hooks: Sequence[Hook] = (),
        decode: bool = False,
    ) -> None:
        """Like Client.work, with a task for each job. A plain def runs in threads.

        A timeout or a forced cancel cancels the job's task. Canceling work cancels all of them, and
        returns their jobs to the queue. Leases are extended even while the event loop is blocked.
        """
        handler = with_hooks(handler, hooks, has_loop=True)
        session = self._sessions.get()
        worker = Worker(
            session, queue, topic, concurrency, lease, job_timeout, stop_timeout, decode
        )
        await TaskRunner(worker, handler, reuse_threads).serve_async(stop)

    async def open_output(self, topic: str, job: Job) -> AsyncOutput:
        """See Client.open_output."""
        library = _running_trio() or asyncio
        output = AsyncOutput(self, topic, job, library.Lock())
        start, partitions = await output._begin()
        session = self._sessions.get()
        stop = threading.Event()
        try:
            await _in_thread(session, partial(output._replay, session, start, partitions, stop))
        finally:
            stop.set()  # ends the thread if this task was canceled
        return output

    async def declare_queue(self, queue: str, topic: Topics, **settings: object) -> None:
        """See Client.declare_queue."""
        await asyncio.to_thread(
            _declare.declare_queue, self._sessions.get(), queue, topic, settings
        )

    async def receive(
        self,
        queue: str,
        topic: Topics,
        *,
        max_records: int = 1,
        wait: Duration = 0,
        lease: Duration | None = None,
        decode: bool = False,
    ) -> list[Job]:
        """See Client.receive."""
        late = LateReceives(self._sessions.get())
        call = late.watch(_calls.receive(queue, topic, max_records, wait, lease, decode=decode))
        jobs = (await self._run(call)).jobs
        if jobs or not late.occurred:
            return jobs
        trio = _running_trio()
        in_thread = trio.to_thread.run_sync if trio else asyncio.to_thread
        released = await in_thread(late.wait)
        if released:  # the queue only seemed empty
            return await self.receive(
                queue, topic, max_records=max_records, lease=lease, decode=decode
            )
        return []

    async def ack(self, jobs: Jobs) -> list[Job]:
        """See Client.ack."""
        return await self._run(_calls.ack(jobs))

    async def nack(
        self, jobs: Jobs, *, delay: Duration | None = None, reason: str = "", dead: bool = False
    ) -> list[Job]:
        """See Client.nack."""
        return await self._run(_calls.nack(jobs, delay, reason, dead))

    async def extend(self, jobs: Jobs, lease: Duration | None = None) -> list[Job]:
        """See Client.extend."""
        return await self._run(_calls.extend(jobs, lease))

    async def get_job(self, queue: str, job_id: str) -> JobStatus:
        """See Client.get_job."""
        return await self._run(_manage.get_job(queue, job_id))

    async def wait_job(self, queue: str, job_id: str, timeout: Duration | None = None) -> JobStatus:
        """See Client.wait_job. Each waiting call occupies a thread."""
        wait = JobWait(queue, job_id, timeout)
        while True:
            try:
                job = await self._run(wait.next_call())
            except SkeinError as error:
                wait.tolerate(error)
            else:
                if job.state in FINISHED:
                    return job
            await _sleep(wait.pause())

    def list_jobs(
        self,
        queue: str,
        *,
        state: JobState | Literal["retrying", "recent", "all"] | None = None,
        topic: str | None = None,
        records: bool = False,
    ) -> AsyncIterator[JobStatus]:
        """See Client.list_jobs."""
        return self._items(_manage.list_jobs(queue, state, topic, records))

    async def cancel_job(self, queue: str, job_id: str, *, force: bool = False) -> JobStatus:
        """See Client.cancel_job."""
        return await self._run(_manage.cancel_job(queue, job_id, force))

    async def retry_job(
        self,
        queue: str,
        job_id: str,
        *,
        delay: Duration | None = None,
        deliver_at: datetime | None = None,
    ) -> JobStatus:
        """See Client.retry_job."""
        return await self._run(_manage.retry_job(queue, job_id, delay, deliver_at))

    async def describe_queue(self, queue: str) -> QueueStatus:
        """See Client.describe_queue."""
        return await self._run(_manage.describe_queue(queue))

    async def pause_queue(self, queue: str) -> None:
        """See Client.pause_queue."""
        await self._run(_calls.change_queue("PATCH", queue, {"paused": True}))

    async def resume_queue(self, queue: str) -> None:
        """See Client.resume_queue."""
        await self._run(_calls.change_queue("PATCH", queue, {"paused": False}))

    async def purge_queue(
        self,
        queue: str,
        *,
        topic: str | None = None,
        scheduled: bool = False,
        retrying: bool = False,
        dry_run: bool = False,
    ) -> PurgeResult:
        """See Client.purge_queue."""
        return await self._run(_manage.purge_queue(queue, topic, scheduled, retrying, dry_run))

    async def get_queue_activity(self, queue: str) -> QueueActivity:
        """See Client.get_queue_activity."""
        return await self._run(_manage.get_queue_activity(queue))

    async def list_workers(self, queue: str) -> list[WorkerStatus]:
        """See Client.list_workers."""
        return (await self._run(_manage.list_workers(queue))).items

    def list_dead_letters(
        self,
        queue: str,
        *,
        ids: Iterable[str] | None = None,
        error: str | None = None,
        location: str | None = None,
    ) -> AsyncIterator[DeadJob]:
        """See Client.list_dead_letters."""
        return self._items(_manage.list_dead_letters(queue, ids, error, location))

    async def group_dead_letters(
        self, queue: str, *, by_location: bool = False
    ) -> list[ErrorGroup]:
        """See Client.group_dead_letters."""
        parts = [part async for part in self._items(_manage.group_dead_letters(queue, by_location))]
        return _manage.merge_groups(parts)

    async def retry_dead_letters(
        self,
        queue: str,
        *,
        ids: Iterable[str] | None = None,
        error: str | None = None,
        location: str | None = None,
        all: bool = False,
        dry_run: bool = False,
        produce: bool = False,
    ) -> DeadLetterResult:
        """See Client.retry_dead_letters."""
        return await self._resolve(
            Resolution("retry", queue, ids, error, location, all, dry_run, produce)
        )

    async def discard_dead_letters(
        self,
        queue: str,
        *,
        ids: Iterable[str] | None = None,
        error: str | None = None,
        location: str | None = None,
        all: bool = False,
        dry_run: bool = False,
    ) -> DeadLetterResult:
        """See Client.discard_dead_letters."""
        return await self._resolve(Resolution("discard", queue, ids, error, location, all, dry_run))

    async def put_schedule(
        self,
        name: str,
        topic: str,
        value: object,
        *,
        every: Duration | None = None,
        cron: str | None = None,
        time_zone: str | None = None,
        key: Data = None,
        headers: Headers = (),
        paused: bool | None = None,
        skip_if_unfinished: bool = False,
    ) -> ScheduleStatus:
        """See Client.put_schedule."""
        message = Message(value, key=key, headers=headers, topic=topic)
        call = _manage.put_schedule(
            name, message, every, cron, time_zone, paused, skip_if_unfinished, self._dumps
        )
        return await self._run(call)

    async def get_schedule(self, name: str) -> ScheduleStatus:
        """See Client.get_schedule."""
        return await self._run(_manage.get_schedule(name))

    def list_schedules(self, *, topic: str | None = None) -> AsyncIterator[ScheduleStatus]:
        """See Client.list_schedules."""
        return self._items(_manage.list_schedules(topic))

    async def run_schedule(self, name: str) -> str | None:
        """See Client.run_schedule."""
        return await self._run(_manage.run_schedule(name))

    async def delete_schedule(self, name: str) -> None:
        """See Client.delete_schedule."""
        with _manage.deleting_schedule():
            await self._run(_manage.delete_schedule(name))

    async def read(
        self,
        topic: str,
        partition: int,
        offset: int | None = None,
        *,
        max_records: int | None = None,
        wait: Duration = 0,
        decode: bool = False,
    ) -> Page:
        """See Client.read."""
        return await self._run(_calls.read(topic, partition, offset, max_records, wait, decode))

    async def follow(
        self, topic: str, partition: int, offset: int | None = None, *, decode: bool = False
    ) -> AsyncIterator[Record]:
        """See Client.follow."""
        topic_id = None
        while True:
            try:
                page = await self._run(_calls.follow(topic, partition, offset, decode, topic_id))
            except SkeinError as error:
                if not error.transient:
                    raise
                log.warning("retrying: %s", error)
                await _sleep(1)
                continue
            if page.damaged:
                log.warning("%s/%d: skipped damaged offsets %s", topic, partition, page.damaged)
            offset, topic_id = page.next, page.topic_id
            for record in page.records:
                yield record

    async def stream(
        self,
        topic: str,
        *,
        from_: str | datetime = "latest",
        key: str | EllipsisType = ...,
        headers: Mapping[str, str] | None = None,
        decode: bool = False,
    ) -> AsyncGenerator[Record]:
        """See Client.stream. Each open stream occupies a thread."""
        session = self._sessions.get()
        stream = Stream(session, topic, from_, key, headers, decode)
        try:
            while True:
                for record in await _in_thread(session, stream.read):
                    yield record
        finally:
            with suppress(RuntimeError):  # no thread is available while the process exits
                session.threads.start(stream.close)

    async def create_topic(
        self, name: str, partitions: int | None = None, **config: object
    ) -> None:
        """See Client.create_topic."""
        await self._run(_calls.create_topic(name, partitions, config))

    async def declare_topic(
        self, name: str, partitions: int | None = None, **config: object
    ) -> None:
        """See Client.declare_topic."""
        await asyncio.to_thread(
            _declare.declare_topic, self._sessions.get(), name, partitions, config
        )

    async def create_token(self, ttl: Duration = 900) -> str:
        """See Client.create_token."""
        return await self._run(_calls.create_token(ttl))

    async def create_feed_token(self, topic: str, key: str, ttl: Duration = 900) -> str:
        """See Client.create_feed_token."""
        return await self._run(_calls.create_feed_token(topic, key, ttl))


def _expire_later(
    session: Session, write: Write, outcome: asyncio.Future[Outcome], seconds: float
) -> None:
    def expire() -> None:
        left = session.sharer.expire(write)
        if left is not None:
            _expire_later(session, write, outcome, left)

    timer = outcome.get_loop().call_later(seconds, expire)
    outcome.add_done_callback(lambda _: timer.cancel())


async def _repeat[T](attempts: Attempts[T], send: Callable[[Request], Awaitable[Outcome]]) -> T:
    while True:
        pause = attempts.finish(await send(attempts.request()))
        if pause is None:
            return attempts.result
        await _sleep(pause)


async def _in_thread[T](session: Session, function: Callable[[], T]) -> T:
    """Unlike asyncio.to_thread, this has no limit, and a canceled call does not delay the exit."""
    if trio := _running_trio():
        limiter = trio.CapacityLimiter(1)
        value: T = await trio.to_thread.run_sync(function, abandon_on_cancel=True, limiter=limiter)
        return value
    result: Future[T] = Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(function())
        except BaseException as error:
            result.set_exception(error)

    session.threads.start(partial(contextvars.copy_context().run, run))
    return await asyncio.wrap_future(result)


async def _sleep(seconds: float) -> None:
    library = _running_trio() or asyncio
    await library.sleep(seconds)


def _running_trio() -> ModuleType | None:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return sys.modules.get("trio")
    return None


async def _send_in_trio(
    trio: ModuleType, session: Session, wait: float, request: Request
) -> Outcome:
    limiter = trio.CapacityLimiter(1) if wait > 0 else None  # long polls delay no others
    try:
        outcome: Outcome = await trio.to_thread.run_sync(
            session.connections.send, request, abandon_on_cancel=True, limiter=limiter
        )
    except trio.Cancelled:
        session.connections.cancel(request)
        raise
    return outcome


async def _share_in_trio(
    trio: ModuleType, session: Session, write: Write, request: Request
) -> Outcome:
    sender, receiver = trio.open_memory_channel(1)
    token = trio.lowlevel.current_trio_token()

    def deliver(outcome: Outcome) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(sender.send_nowait, outcome)

    session.sharer.enqueue(write, request, deliver)
    session.sharer.dispatch(write.lane)
    outcome: Outcome = await receiver.receive()
    return outcome
