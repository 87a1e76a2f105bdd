"""The client for threads."""

import inspect
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime

import httpx

from . import _calls
from ._calls import Call, Jobs, T
from ._cluster import DEFAULT_URL, TLS, Attempts, Cluster, Token, http_options, log
from ._errors import SkeinError
from ._fork import ProcessPools, ending_children
from ._records import Data, Duration, Headers, Job, Message, Page, Position, Record
from ._worker import RETRY_PAUSE, Stop, Worker


class Client:
    """A client for one cluster. Threads and forked processes can share it.

    Args:
        url: One or more brokers, as a list or separated by commas.
        token: An API token or JWT, or a function that returns the current one for each request.
        auth: A user name and password.
        tls: The file of the CAs to trust, or a context, which can have a client certificate.
        timeout: How long a request is retried, up to 5 minutes.
    """

    def __init__(
        self,
        url: str | Sequence[str] = DEFAULT_URL,
        *,
        token: Token | None = None,
        auth: tuple[str, str] | None = None,
        tls: TLS | None = None,
        timeout: Duration = 30,
    ) -> None:
        self._cluster = Cluster(url, token, auth, timeout)
        verify, limits = http_options(tls)
        self._pools = ProcessPools(lambda: httpx.Client(verify=verify, limits=limits))

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections of this process."""
        pool = self._pools.release()
        if pool is not None:
            pool.close()

    def _run(self, call: Call[T]) -> T:
        attempts = Attempts(self._cluster, call)
        while True:
            outcome: httpx.Response | httpx.RequestError
            try:
                outcome = self._pools.get().send(attempts.request())
            except httpx.RequestError as error:
                outcome = error
            if (pause := attempts.finish(outcome)) is None:
                return attempts.result
            time.sleep(pause)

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
        idempotency_key: str | None = None,
    ) -> Position:
        """Store a record once, and return when a quorum has it.

        Bytes are stored as they are, None as no value, and anything else as JSON. Queues hold the
        record back for delay, or until deliver_at. Raises NotWritten or OutcomeUnknown.
        """
        batch = [Message(value, key=key, headers=headers)]
        call = _calls.produce(topic, batch, partition, delay, deliver_at, idempotency_key)
        return self._run(call)[0]

    def produce_batch(
        self,
        topic: str,
        messages: Iterable[Message],
        *,
        partition: int | None = None,
        delay: Duration | None = None,
        deliver_at: datetime | None = None,
        idempotency_key: str | None = None,
    ) -> list[Position]:
        """Like produce, for several records in one request of up to 16 MiB."""
        messages = list(messages)
        call = _calls.produce(topic, messages, partition, delay, deliver_at, idempotency_key)
        return self._run(call) if messages else []

    def transact(
        self,
        messages: Iterable[Message],
        *,
        ack: Jobs | None = None,
        idempotency_key: str | None = None,
    ) -> None:
        """Write the messages and acknowledge the jobs exactly once, or do neither."""
        self._run(_calls.transact(messages, ack, idempotency_key))

    def work(
        self,
        queue: str,
        topic: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: Duration = 30,
        stop: Stop | None = None,
    ) -> None:
        """Call handler for each job, in up to concurrency other threads.

        Returning acknowledges the job. An exception retries it after the queue's backoff; see also
        DeadLetter and RetryLater. Leases are extended meanwhile, so lease only sets how long the
        jobs of a crashed worker wait.

        When stop is set, or without it at SIGINT or SIGTERM, work finishes the running jobs and
        returns. It waits through outages, and raises errors that would persist, such as 403.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("an async handler needs AsyncClient")
        worker = Worker(queue, topic, concurrency, lease, stop)
        changed, done = threading.Condition(), threading.Event()

        def run(job: Job) -> None:
            try:
                self._handle(worker, handler, job)
            finally:
                with changed:
                    worker.running.discard(job)
                    changed.notify()

        def receive_until_stopped() -> None:
            while not worker.stopping:
                with changed:
                    if len(worker.running) >= concurrency:
                        changed.wait(RETRY_PAUSE)
                        continue
                try:
                    jobs = self._run(worker.receive())
                except SkeinError as error:
                    worker.receive_failed(error)
                    time.sleep(RETRY_PAUSE)
                    continue
                worker.received(jobs)
                for job in jobs:
                    threading.Thread(target=run, args=(job,), daemon=True).start()

        def drain() -> None:
            with changed:
                while worker.running:
                    changed.wait(RETRY_PAUSE)

        extender = threading.Thread(target=self._keep_leases, args=(worker, done), daemon=True)
        extender.start()
        try:
            with worker.handling_signals():
                try:
                    receive_until_stopped()
                except Exception:  # but not the KeyboardInterrupt of a second signal
                    drain()
                    raise
                drain()
        finally:
            done.set()
        extender.join()

    def _handle(self, worker: Worker, handler: Callable[[Job], object], job: Job) -> None:
        failure = None
        try:
            with ending_children():
                result = handler(job)
            if inspect.isawaitable(result) or inspect.isgenerator(result):
                raise TypeError("the handler returned a coroutine or generator, which did not run")
        except BaseException as error:  # sys.exit() in a handler is a failure too
            failure = error
        try:
            if call := worker.settle(job, failure):
                self._run(call)
        except SkeinError as error:
            worker.settle_failed(job, error)

    def _keep_leases(self, worker: Worker, done: threading.Event) -> None:
        pause = worker.extend_interval
        while not done.wait(pause):
            pause = worker.extend_interval
            if extension := worker.extend():
                jobs, call = extension
                try:
                    pause = worker.extended(jobs, self._run(call))
                except SkeinError as error:
                    pause = worker.extended(jobs, error)
                except Exception:  # from a token function, which may recover
                    log.exception("queue %s: extending leases", worker.queue)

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
        return self._run(_calls.receive(queue, topic, max_records, wait, lease))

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
                page = self._run(_calls.read(topic, partition, offset, None, 20, topic_id))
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
