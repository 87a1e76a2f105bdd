"""The client for threads."""

import inspect
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from datetime import datetime
from types import EllipsisType
from typing import Literal

from . import _calls, _declare, _manage
from ._calls import Ack, Call, IdempotencyKey, Jobs, Topics
from ._cluster import log
from ._errors import SkeinError
from ._group.buffer import GroupRecord
from ._group.consumer import Consumer
from ._group.handlers import Handling, iterate
from ._group.member import Member, Start
from ._group.retries import OnExhausted, RetryPolicy
from ._hooks import BatchHook, Hook, RecordHook, with_hooks
from ._late import LateReceives
from ._manage import Part, Resolution
from ._output import Output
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
from ._runners import ThreadRunner
from ._session import BaseClient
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
from ._waiting import FINISHED, JobWait
from ._worker import Worker


class Client(BaseClient):
    """A client for one cluster. Threads and forked processes can share it.

    Args:
        url: One or more brokers, as a list or separated by commas.
        token: An API token or JWT, or a function that returns the current one for each request.
        auth: A user name and password.
        tls: The file of the CAs to trust, or a context, which can have a client certificate.
        timeout: How long a request is retried, up to 5 minutes.
        encoder: Converts a value that produce cannot store as JSON to one that it can.
        worker_name: The name under which queues show its workers. The default is HOSTNAME:PID.
    """

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections of this process."""
        self._close()

    def _run[T](self, call: Call[T]) -> T:
        return self._sessions.get().run(call)

    def _items[T](self, first: Call[Part[T]]) -> Iterator[T]:
        call: Call[Part[T]] | None = first
        while call is not None:
            part = self._run(call)
            yield from part.items
            call = _manage.following(call, part)

    def _resolve(self, resolution: Resolution) -> DeadLetterResult:
        with resolution.running():
            for counts in self._items(resolution.call):
                resolution.result += counts
        return resolution.result

    def produce(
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
        """Store a record once, and return when a quorum has it.

        Bytes are stored as they are, None as no value, and anything else as JSON. That includes
        dates, times, UUIDs, decimals, enums, dataclasses and pydantic models. Queues hold the
        record back for delay, or until deliver_at. Raises NotWritten or OutcomeUnknown.
        The result's id identifies the job. Concurrent calls with one key are stored in call order.

        key is a str, bytes or None. timestamp is the time of the event, as a datetime or in
        milliseconds, and defaults to now.

        With schema, which is "latest" or an id of the subject TOPIC-value, the broker validates the
        value and stores it in the schema's encoding. A mismatch raises NotWritten. key_schema does
        the same for the key, which may then be any JSON. proto_message and key_proto_message select
        a Protobuf message other than the first.
        """
        batch = [Message(value, key=key, headers=headers, timestamp=timestamp)]
        schemas = Schemas(schema, key_schema, proto_message, key_proto_message)
        call = _calls.produce(
            topic, batch, partition, delay, deliver_at, idempotency_key, schemas, self._dumps
        )
        return self._run(call)[0]

    def produce_batch(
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
        """Like produce, for several records in one request of up to 16 MiB."""
        messages = list(messages)
        schemas = Schemas(schema, key_schema, proto_message, key_proto_message)
        call = _calls.produce(
            topic, messages, partition, delay, deliver_at, idempotency_key, schemas, self._dumps
        )
        return self._run(call) if messages else []

    def transact(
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
        """Write the messages and acknowledge the jobs exactly once, or do neither.

        Returns the job id of each message. An id is None if its partition is unavailable, in which
        case the cluster writes the message later.

        In a consumer, ack is the current record or batch, whose offset is then committed with the
        messages.

        The schema options of produce apply to every topic, or to one, as in "orders:1".
        """
        schemas = Schemas(schema, key_schema, proto_message, key_proto_message)
        return self._run(_calls.transact(messages, ack, idempotency_key, schemas, self._dumps))

    def consume(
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
        """Join a consumer group, and call handler for each record of this member's partitions.

        Each partition is handled in order, and up to concurrency partitions at once, in other
        threads. from_ is "earliest", "latest" or a datetime, and applies to a group that is new to
        a topic. The partitions of a crashed member move after session_timeout.

        Returning commits the record. After an exception, the record is retried and its partition
        waits. The delay doubles from retry_delay to retry_delay_max; see also RetryLater. A record
        is passed over only if the handler raises Skip or DeadLetter, or after max_attempts. With
        on_exhausted="stop", consume then raises the handler's error instead.

        A call that has run for 30 seconds is logged. After handler_timeout it counts as a failed
        attempt, and frees its slot and its partition. Its thread cannot be interrupted, so a long
        handler should return when record.partition_lost is set.

        Hooks, decode, stopping, signals and outages are as in work.
        """
        _require_sync(handler)
        member = Member(self._sessions.get(), group, topic, from_, session_timeout, decode)
        policy = RetryPolicy(max_attempts, on_exhausted, retry_delay, retry_delay_max)
        consumer = Consumer(member, policy, concurrency, handler_timeout, stop_timeout)
        Handling(consumer, handler, hooks, batches=False).serve(stop)

    def consume_batches(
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
        """Like consume, with up to max_records consecutive records of one partition in a call.

        A partition that has fewer records waits up to max_wait for more, or until the member holds
        32 MiB. Records that still wait at a stop or a rebalance are delivered again.

        A failed batch is retried whole. Before anything is skipped or dead-lettered, its records
        are passed again one by one. Hooks get the list too.
        """
        _require_sync(handler)
        member = Member(self._sessions.get(), group, topic, from_, session_timeout, decode)
        policy = RetryPolicy(max_attempts, on_exhausted, retry_delay, retry_delay_max)
        consumer = Consumer(
            member, policy, concurrency, handler_timeout, stop_timeout, max_records, max_wait
        )
        Handling(consumer, handler, hooks, batches=True).serve(stop)

    def records(
        self,
        group: str,
        topic: Topics,
        *,
        from_: Start = "earliest",
        session_timeout: Duration = 10,
        stop: Stop | None = None,
        decode: bool = False,
    ) -> Generator[GroupRecord]:
        """Like consume, but yield the records. Asking for the next one commits the last.

        The loop ends when stop is set; signals are left alone. After a break or an exception, the
        current record is delivered again. The member leaves when the generator is closed.
        """
        member = Member(self._sessions.get(), group, topic, from_, session_timeout, decode)
        return iterate(Consumer(member, RetryPolicy()), stop)

    def work(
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
        """Call handler for each job, in up to concurrency other threads.

        topic can be a list of up to eight, highest priority first. A topic's jobs then start only
        while the earlier topics have none.

        Returning acknowledges the job. An exception retries it after the queue's backoff; see also
        DeadLetter, RetryLater, Postpone and BackOff. Leases are extended meanwhile, so lease only
        sets how long the jobs of a crashed worker wait. It defaults to the queue's setting.

        A job fails when it has run for job_timeout. At stop_timeout after a stop, it returns to the
        queue without using up a delivery. Both set job.lease_lost, as does a forced cancel. A
        thread cannot be interrupted, so a long handler should then return. Once 100 handlers have
        ignored that, work raises RuntimeError.

        Each job gets a new thread, so it inherits no thread-local state, such as a database
        session. reuse_threads is faster, and replaces a thread only after its job has failed. Set
        it if the handler keeps a connection for each thread, as Django's ORM does.

        Each hook takes the job, and returns a context manager in which the handler runs. The first
        is the outermost. A hook can replace the handler's exception, but the job still fails.

        With decode, the broker converts keys and values that have a schema to JSON. If it cannot,
        the handler gets the stored bytes, and decode_error is set.

        When stop is set, or without it at SIGINT or SIGTERM, work finishes the running jobs and
        returns. It waits through outages, and raises errors that would persist, such as 403.
        """
        _require_sync(handler)
        handler = with_hooks(handler, hooks, has_loop=False)
        session = self._sessions.get()
        worker = Worker(
            session, queue, topic, concurrency, lease, job_timeout, stop_timeout, decode
        )
        ThreadRunner(worker, handler, reuse_threads).serve(stop)

    def open_output(self, topic: str, job: Job) -> Output:
        """Return a running job's output, whose text starts with what its earlier attempts wrote.

        The text is stored in topic, with the job's id as the key. A web page can watch it grow.
        It raises LeaseLost if the job has finished, as by a cancel, or work() loses its lease.
        A job that runs again after its commit starts with an empty text.
        """
        output = Output(self, topic, job)
        output._resume()
        return output

    def declare_queue(self, queue: str, topic: Topics, **settings: object) -> None:
        """Create a queue on a topic, or change the given settings of an existing queue.

        The settings are lease, max_deliveries, retry_delay, retry_delay_max, dead_letter_topic,
        max_leased, max_per_key, max_rate (such as "100/1m"), ordering, delays, filter, paused and
        from_. A missing topic is created with the defaults. An existing queue gains the topics, and
        keeps its others. Changing delays or filter fails with 409, and so does changing ordering,
        unless nobody has chosen one and the queue has no unfinished job.

        ordering="key" runs the jobs of each key in order, and "latest" runs only its latest job.

        None restores a default, but leaves paused, ordering, delays and filter as they are. If the
        broker rejects a default, the setting keeps its value, and a warning is logged.

        If nothing differs, the caller needs only the permission to describe the queue.
        """
        _declare.declare_queue(self._sessions.get(), queue, topic, settings)

    def receive(
        self,
        queue: str,
        topic: Topics,
        *,
        max_records: int = 1,
        wait: Duration = 0,
        lease: Duration | None = None,
        decode: bool = False,
    ) -> list[Job]:
        """Lease jobs, for a caller that settles them itself."""
        late = LateReceives(self._sessions.get())
        call = late.watch(_calls.receive(queue, topic, max_records, wait, lease, decode=decode))
        jobs = self._run(call).jobs
        if not jobs and late.wait():  # the queue only seemed empty
            return self.receive(queue, topic, max_records=max_records, lease=lease, decode=decode)
        return jobs

    def ack(self, jobs: Jobs) -> list[Job]:
        """Acknowledge jobs. Return those whose lease was lost, or raise LeaseLost if all were."""
        return self._run(_calls.ack(jobs))

    def nack(
        self, jobs: Jobs, *, delay: Duration | None = None, reason: str = "", dead: bool = False
    ) -> list[Job]:
        """Retry or dead-letter jobs. Lost leases are reported as by ack."""
        return self._run(_calls.nack(jobs, delay, reason, dead))

    def extend(self, jobs: Jobs, lease: Duration | None = None) -> list[Job]:
        """Make leases end this long from now. Lost leases are reported as by ack."""
        return self._run(_calls.extend(jobs, lease))

    def get_job(self, queue: str, job_id: str) -> JobStatus:
        """Return a job with its record, or raise UnknownJob. A deleted record has status 410."""
        return self._run(_manage.get_job(queue, job_id))

    def wait_job(self, queue: str, job_id: str, timeout: Duration | None = None) -> JobStatus:
        """Like get_job, but wait until the job has finished, also through outages.

        Its state is then "acked", "dead", "canceled", "replaced" or "settled". After timeout, it
        raises TimeoutError.
        """
        wait = JobWait(queue, job_id, timeout)
        while True:
            try:
                job = self._run(wait.next_call())
            except SkeinError as error:
                wait.tolerate(error)
            else:
                if job.state in FINISHED:
                    return job
            time.sleep(wait.pause())

    def list_jobs(
        self,
        queue: str,
        *,
        state: JobState | Literal["retrying", "recent", "all"] | None = None,
        topic: str | None = None,
        records: bool = False,
    ) -> Iterator[JobStatus]:
        """Yield the jobs in a state, or all unfinished ones, by topic, partition and offset.

        "retrying" selects the unfinished jobs that have failed before. records includes the records
        of up to 64 KiB. The jobs are fetched a page at a time, so the list is not a snapshot.

        The state "all" selects every job, and "recent" those whose deliveries ended
        last, newest first.
        """
        return self._items(_manage.list_jobs(queue, state, topic, records))

    def cancel_job(self, queue: str, job_id: str, *, force: bool = False) -> JobStatus:
        """Keep a job from running, or raise UnknownJob, JobRunning or JobFinished.

        force also cancels a running job. Its worker interrupts the handler within two seconds.
        """
        return self._run(_manage.cancel_job(queue, job_id, force))

    def retry_job(
        self,
        queue: str,
        job_id: str,
        *,
        delay: Duration | None = None,
        deliver_at: datetime | None = None,
    ) -> JobStatus:
        """Run a job now or at another time, even a finished one. Raises UnknownJob or JobRunning.

        A request whose outcome is unknown is not repeated, because the job could then run twice.
        After OutcomeUnknown, check the job's state.
        """
        return self._run(_manage.retry_job(queue, job_id, delay, deliver_at))

    def describe_queue(self, queue: str) -> QueueStatus:
        """Count the jobs of a queue."""
        return self._run(_manage.describe_queue(queue))

    def pause_queue(self, queue: str) -> None:
        """Stop a queue's deliveries. Running jobs continue, and producers are not affected."""
        self._run(_calls.change_queue("PATCH", queue, {"paused": True}))

    def resume_queue(self, queue: str) -> None:
        """Undo pause_queue."""
        self._run(_calls.change_queue("PATCH", queue, {"paused": False}))

    def purge_queue(
        self,
        queue: str,
        *,
        topic: str | None = None,
        scheduled: bool = False,
        retrying: bool = False,
        dry_run: bool = False,
    ) -> PurgeResult:
        """Cancel the jobs that are due for their first delivery.

        scheduled adds the delayed jobs, and retrying those that were delivered before, or retried.

        It reads the whole backlog, and waits up to ten minutes for that. After OutcomeUnknown, some
        jobs may be canceled. It is not repeated then, because it would cancel newer jobs too.
        """
        return self._run(_manage.purge_queue(queue, topic, scheduled, retrying, dry_run))

    def get_queue_activity(self, queue: str) -> QueueActivity:
        """Return a queue's throughput and timings for the last hour."""
        return self._run(_manage.get_queue_activity(queue))

    def list_workers(self, queue: str) -> list[WorkerStatus]:
        """Return the workers that have jobs, or have asked for some in the last 30 seconds."""
        return self._run(_manage.list_workers(queue)).items

    def list_dead_letters(
        self,
        queue: str,
        *,
        ids: Iterable[str] | None = None,
        error: str | None = None,
        location: str | None = None,
    ) -> Iterator[DeadJob]:
        """Yield a queue's dead jobs. error selects a group, by its name or by any error in it."""
        return self._items(_manage.list_dead_letters(queue, ids, error, location))

    def group_dead_letters(self, queue: str, *, by_location: bool = False) -> list[ErrorGroup]:
        """Count a queue's dead jobs by error, largest group first.

        by_location also separates the lines of code at which they failed. To select such a group,
        pass its error and its location.

        Beyond 1,000 groups, the smallest are left out, and the counts are lower bounds.
        """
        return _manage.merge_groups(self._items(_manage.group_dead_letters(queue, by_location)))

    def retry_dead_letters(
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
        """Run dead jobs again: those with up to 1,000 ids, those of an error group, or all.

        A job whose record is gone is skipped. With produce, a copy is appended to its topic
        instead, where every queue and group receives it. After OutcomeUnknown, the action may be
        partly done. Calling it again loses no job.
        """
        return self._resolve(
            Resolution("retry", queue, ids, error, location, all, dry_run, produce)
        )

    def discard_dead_letters(
        self,
        queue: str,
        *,
        ids: Iterable[str] | None = None,
        error: str | None = None,
        location: str | None = None,
        all: bool = False,
        dry_run: bool = False,
    ) -> DeadLetterResult:
        """Like retry_dead_letters, but close the letters without running their jobs."""
        return self._resolve(Resolution("discard", queue, ids, error, location, all, dry_run))

    def put_schedule(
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
        """Have the cluster produce a value at an interval, or by a cron expression.

        Repeating it changes nothing, so every replica of an application can call it when it starts.
        time_zone applies to cron, and defaults to UTC. Without paused, a paused schedule stays so.
        skip_if_unfinished leaves out a tick while the previous job has not finished.
        """
        message = Message(value, key=key, headers=headers, topic=topic)
        call = _manage.put_schedule(
            name, message, every, cron, time_zone, paused, skip_if_unfinished, self._dumps
        )
        return self._run(call)

    def get_schedule(self, name: str) -> ScheduleStatus:
        """Return a schedule with its last and next runs, or raise UnknownSchedule."""
        return self._run(_manage.get_schedule(name))

    def list_schedules(self, *, topic: str | None = None) -> Iterator[ScheduleStatus]:
        """Yield the schedules by name."""
        return self._items(_manage.list_schedules(topic))

    def run_schedule(self, name: str) -> str | None:
        """Write a schedule's record now, even during a pause, or raise UnknownSchedule.

        Return the job's id, or None if the cluster has stored the request but not yet the record.
        A request whose outcome is unknown is not repeated.
        """
        return self._run(_manage.run_schedule(name))

    def delete_schedule(self, name: str) -> None:
        """Delete a schedule, or raise UnknownSchedule."""
        with _manage.deleting_schedule():
            self._run(_manage.delete_schedule(name))

    def read(
        self,
        topic: str,
        partition: int,
        offset: int | None = None,
        *,
        max_records: int | None = None,
        wait: Duration = 0,
        decode: bool = False,
    ) -> Page:
        """Read from an offset, or from the oldest record. An offset out of range has status 416."""
        return self._run(_calls.read(topic, partition, offset, max_records, wait, decode))

    def follow(
        self, topic: str, partition: int, offset: int | None = None, *, decode: bool = False
    ) -> Iterator[Record]:
        """Like read, but yield records forever, also through outages.

        It raises if retention overtakes it or the topic is recreated, and logs damaged offsets.
        """
        topic_id = None
        while True:
            try:
                page = self._run(_calls.follow(topic, partition, offset, decode, topic_id))
            except SkeinError as error:
                if not error.transient:
                    raise
                log.warning("retrying: %s", error)
                time.sleep(1)
                continue
            if page.damaged:
                log.warning("%s/%d: skipped damaged offsets %s", topic, partition, page.damaged)
            offset, topic_id = page.next, page.topic_id
            yield from page.records

    def stream(
        self,
        topic: str,
        *,
        from_: str | datetime = "latest",
        key: str | EllipsisType = ...,
        headers: Mapping[str, str] | None = None,
        decode: bool = False,
    ) -> Generator[Record]:
        """Yield the records of all partitions as they arrive. After an outage it resumes exactly.

        from_ is "latest", "earliest", a datetime, or an age such as "15m". With key or headers, it
        yields only the records that have them. If the topic is deleted and created again, it logs
        that and continues with the new topic's first record.
        """
        with closing(Stream(self._sessions.get(), topic, from_, key, headers, decode)) as stream:
            while True:
                yield from stream.read()

    def create_topic(self, name: str, partitions: int | None = None, **config: object) -> None:
        """Create a topic, unless it exists. If its settings differ, the status is 409."""
        self._run(_calls.create_topic(name, partitions, config))

    def declare_topic(self, name: str, partitions: int | None = None, **config: object) -> None:
        """Create a topic, or apply the given settings to an existing one.

        Other settings stay, and None restores a default if the broker accepts it. Another value for
        a setting that cannot change raises NotWritten.

        partitions is a minimum, and so are the settings that delete records, such as retentionMs.
        A topic with a higher value keeps it, and a warning is logged.

        If nothing differs, the caller needs only the permission to describe the topic.
        """
        _declare.declare_topic(self._sessions.get(), name, partitions, config)

    def create_token(self, ttl: Duration = 900) -> str:
        """Return a new token with this user's permissions."""
        return self._run(_calls.create_token(ttl))

    def create_feed_token(self, topic: str, key: str, ttl: Duration = 900) -> str:
        """Return a token for a web page, which can only stream the topic's records with this key.

        It lasts at most an hour. Brokers store nothing for it, so create one whenever a page asks.
        """
        return self._run(_calls.create_feed_token(topic, key, ttl))


def _require_sync(handler: object) -> None:
    if inspect.iscoroutinefunction(handler):
        raise TypeError("an async handler needs AsyncClient")
