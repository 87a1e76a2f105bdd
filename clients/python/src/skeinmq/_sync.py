"""The client for threads."""

import inspect
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext
from datetime import datetime
from functools import partial

from . import _calls
from ._calls import Call, IdempotencyKey, Jobs, T
from ._cluster import Cluster, Token, log
from ._errors import SkeinError
from ._fork import ProcessPools
from ._http import DEFAULT_URL, TLS
from ._records import (
    Data,
    Duration,
    Encoder,
    Headers,
    Job,
    Message,
    Page,
    Position,
    Record,
    json_dumps,
)
from ._runners import ThreadRunner
from ._session import Session
from ._signals import handling_signals
from ._worker import Stop, Worker


class Client:
    """A client for one cluster. Threads and forked processes can share it.

    Args:
        url: One or more brokers, as a list or separated by commas.
        token: An API token or JWT, or a function that returns the current one for each request.
        auth: A user name and password.
        tls: The file of the CAs to trust, or a context, which can have a client certificate.
        timeout: How long a request is retried, up to 5 minutes.
        encoder: Converts a value that produce cannot store as JSON to one that it can.
    """

    def __init__(
        self,
        url: str | Sequence[str] = DEFAULT_URL,
        *,
        token: Token | None = None,
        auth: tuple[str, str] | None = None,
        tls: TLS | None = None,
        timeout: Duration = 30,
        encoder: Encoder | None = None,
    ) -> None:
        self._cluster = Cluster(url, token, auth, tls, timeout)
        self._sessions = ProcessPools(partial(Session, self._cluster))
        self._dumps = json_dumps(encoder)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections of this process."""
        session = self._sessions.release()
        if session is not None:
            session.close()

    def _run(self, call: Call[T]) -> T:
        return self._sessions.get().run(call)

    def produce(
        self,
        topic: str,
        value: object,
        *,
        key: Data = None,
        headers: Headers = (),
        partition: int | None = None,
        delay: Duration | None = None,
        deliver_at: datetime | None = None,
        idempotency_key: IdempotencyKey = None,
    ) -> Position:
        """Store a record once, and return when a quorum has it.

        Bytes are stored as they are, None as no value, and anything else as JSON. That includes
        dates, times, UUIDs, decimals, enums, dataclasses and pydantic models. Queues hold the
        record back for delay, or until deliver_at. Raises NotWritten or OutcomeUnknown.
        """
        batch = [Message(value, key=key, headers=headers)]
        call = _calls.produce(
            topic, batch, partition, delay, deliver_at, idempotency_key, self._dumps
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
    ) -> list[Position]:
        """Like produce, for several records in one request of up to 16 MiB."""
        messages = list(messages)
        call = _calls.produce(
            topic, messages, partition, delay, deliver_at, idempotency_key, self._dumps
        )
        return self._run(call) if messages else []

    def transact(
        self,
        messages: Iterable[Message],
        *,
        ack: Jobs | None = None,
        idempotency_key: IdempotencyKey = None,
    ) -> None:
        """Write the messages and acknowledge the jobs exactly once, or do neither."""
        self._run(
            _calls.transact(messages, ack, idempotency_key, self._dumps, self._cluster.level6)
        )

    def work(
        self,
        queue: str,
        topic: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: Duration | None = None,
        stop: Stop | None = None,
        job_timeout: Duration | None = None,
        stop_timeout: Duration | None = None,
    ) -> None:
        """Call handler for each job, in up to concurrency other threads.

        Returning acknowledges the job. An exception retries it after the queue's backoff; see also
        DeadLetter, RetryLater and Postpone. Leases are extended meanwhile, so lease only sets how
        long the jobs of a crashed worker wait. It defaults to the queue's setting.

        A job fails when it has run for job_timeout, or for stop_timeout after a stop. Its thread
        cannot be interrupted, so a long handler should return when job.lease_lost is set.

        When stop is set, or without it at SIGINT or SIGTERM, work finishes the running jobs and
        returns. It waits through outages, and raises errors that would persist, such as 403.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("an async handler needs AsyncClient")
        session = self._sessions.get()
        worker = Worker(session, queue, topic, concurrency, lease, job_timeout, stop_timeout)
        with handling_signals(queue) if stop is None else nullcontext(stop) as event:
            worker.run(ThreadRunner(session, worker, handler), event)

    def declare_queue(self, queue: str, topic: str, **settings: object) -> None:
        """Create a queue on a topic, or change the given settings of an existing queue.

        The settings are lease, max_deliveries, retry_delay, retry_delay_max, dead_letter_topic,
        max_leased, ordering, delays, filter, paused and from_. A missing topic is created with
        the defaults. An existing queue gains the topic only when a worker first receives from it.
        Changing ordering, delays or filter fails with status 409.
        """
        self._sessions.get().declare_queue(queue, topic, settings)

    def receive(
        self,
        queue: str,
        topic: str,
        *,
        max_records: int = 1,
        wait: Duration = 0,
        lease: Duration | None = None,
    ) -> list[Job]:
        """Lease jobs, for a caller that settles them itself."""
        return self._run(_calls.receive(queue, topic, max_records, wait, lease)).jobs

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

    def read(
        self,
        topic: str,
        partition: int,
        offset: int | None = None,
        *,
        max_records: int | None = None,
        wait: Duration = 0,
    ) -> Page:
        """Read from an offset, or from the oldest record. An offset out of range has status 416."""
        return self._run(_calls.read(topic, partition, offset, max_records, wait))

    def follow(self, topic: str, partition: int, offset: int | None = None) -> Iterator[Record]:
        """Like read, but yield records forever, also through outages.

        It raises if retention overtakes it or the topic is recreated, and logs damaged offsets.
        """
        topic_id = None
        while True:
            try:
                page = self._run(_calls.follow(topic, partition, offset, topic_id))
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

    def create_topic(self, name: str, partitions: int | None = None, **config: object) -> None:
        """Create a topic, unless it exists. If its settings differ, the status is 409."""
        self._run(_calls.create_topic(name, partitions, config))

    def create_token(self, ttl: Duration = 900) -> str:
        """Return a new token with this user's permissions, such as for a browser."""
        return self._run(_calls.create_token(ttl))
