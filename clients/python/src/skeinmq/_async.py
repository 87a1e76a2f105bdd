"""The client for asyncio."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from datetime import datetime

import httpx

from . import _calls
from ._calls import Call, Jobs, T
from ._cluster import DEFAULT_URL, TLS, Attempts, Cluster, Token, http_options, log
from ._errors import SkeinError
from ._fork import ProcessPools, ending_children
from ._records import Data, Duration, Headers, Job, Message, Page, Position, Record
from ._worker import RETRY_PAUSE, Stop, Worker


class AsyncClient:
    """Client for asyncio, with the same arguments. Use it in one event loop per process."""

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
        self._pools = ProcessPools(lambda: httpx.AsyncClient(verify=verify, limits=limits))

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the connections of this process."""
        pool = self._pools.release()
        if pool is not None:
            await pool.aclose()

    async def _run(self, call: Call[T]) -> T:
        attempts = Attempts(self._cluster, call)
        while True:
            outcome: httpx.Response | httpx.RequestError
            try:
                outcome = await self._pools.get().send(attempts.request())
            except httpx.RequestError as error:
                outcome = error
            if (pause := attempts.finish(outcome)) is None:
                return attempts.result
            await asyncio.sleep(pause)

    async def produce(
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
        """See Client.produce."""
        batch = [Message(value, key=key, headers=headers)]
        call = _calls.produce(topic, batch, partition, delay, deliver_at, idempotency_key)
        return (await self._run(call))[0]

    async def produce_batch(
        self,
        topic: str,
        messages: Iterable[Message],
        *,
        partition: int | None = None,
        delay: Duration | None = None,
        deliver_at: datetime | None = None,
        idempotency_key: str | None = None,
    ) -> list[Position]:
        """See Client.produce_batch."""
        messages = list(messages)
        call = _calls.produce(topic, messages, partition, delay, deliver_at, idempotency_key)
        return await self._run(call) if messages else []

    async def transact(
        self,
        messages: Iterable[Message],
        *,
        ack: Jobs | None = None,
        idempotency_key: str | None = None,
    ) -> None:
        """See Client.transact."""
        await self._run(_calls.transact(messages, ack, idempotency_key))

    async def work(
        self,
        queue: str,
        topic: str,
        handler: Callable[[Job], Awaitable[object]],
        *,
        concurrency: int = 1,
        lease: Duration = 30,
        stop: Stop | None = None,
    ) -> None:
        """Like Client.work, with a task for each job.

        A handler that blocks the event loop also blocks the extension of leases. Canceling work
        cancels the handlers, whose jobs run again when their leases end.
        """
        worker = Worker(queue, topic, concurrency, lease, stop)
        tasks: set[asyncio.Task[None]] = set()

        async def receive_until_stopped() -> None:
            while not worker.stopping:
                if len(worker.running) >= concurrency:
                    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                    continue
                try:
                    jobs = await self._run(worker.receive())
                except SkeinError as error:
                    worker.receive_failed(error)
                    await asyncio.sleep(RETRY_PAUSE)
                    continue
                worker.received(jobs)
                for job in jobs:
                    tasks.add(task := asyncio.create_task(self._handle(worker, handler, job)))
                    task.add_done_callback(tasks.discard)

        extender = asyncio.create_task(self._keep_leases(worker))
        try:
            with worker.handling_signals():
                try:
                    await receive_until_stopped()
                except Exception:  # but not a cancellation
                    await asyncio.gather(*tasks, return_exceptions=True)
                    raise
                await asyncio.gather(*tasks, return_exceptions=True)
        finally:
            for task in (extender, *tasks):
                task.cancel()
            await asyncio.gather(extender, *tasks, return_exceptions=True)

    async def _handle(
        self, worker: Worker, handler: Callable[[Job], Awaitable[object]], job: Job
    ) -> None:
        try:
            failure = None
            try:
                with ending_children():
                    result = handler(job)
                    if inspect.isawaitable(result):
                        await result
                    elif inspect.isgenerator(result) or inspect.isasyncgen(result):
                        raise TypeError("the handler returned a generator, which did not run")
            except Exception as error:
                failure = error
            if call := worker.settle(job, failure):
                await self._run(call)
        except SkeinError as error:
            worker.settle_failed(job, error)
        finally:
            worker.running.discard(job)

    async def _keep_leases(self, worker: Worker) -> None:
        pause = worker.extend_interval
        while True:
            await asyncio.sleep(pause)
            pause = worker.extend_interval
            if extension := worker.extend():
                jobs, call = extension
                try:
                    pause = worker.extended(jobs, await self._run(call))
                except SkeinError as error:
                    pause = worker.extended(jobs, error)
                except Exception:  # from a token function, which may recover
                    log.exception("queue %s: extending leases", worker.queue)

    async def receive(
        self,
        queue: str,
        topic: str,
        *,
        max_records: int = 1,
        wait: Duration = 0,
        lease: Duration | None = None,
    ) -> list[Job]:
        """See Client.receive."""
        return await self._run(_calls.receive(queue, topic, max_records, wait, lease))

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

    async def read(
        self,
        topic: str,
        partition: int,
        offset: int | None = None,
        *,
        max_records: int | None = None,
        wait: Duration = 0,
    ) -> Page:
        """See Client.read."""
        return await self._run(_calls.read(topic, partition, offset, max_records, wait))

    async def follow(
        self, topic: str, partition: int, offset: int | None = None
    ) -> AsyncIterator[Record]:
        """See Client.follow."""
        topic_id = None
        while True:
            try:
                page = await self._run(_calls.read(topic, partition, offset, None, 20, topic_id))
            except SkeinError as error:
                if not error.transient:
                    raise
                log.warning("retrying: %s", error)
                await asyncio.sleep(1)
                continue
            if page.damaged:
                log.warning("%s/%d: skipped damaged offsets %s", topic, partition, page.damaged)
            offset, topic_id = page.next, page.topic_id
            for record in page.records:
                yield record

    async def create_topic(
        self, name: str, partitions: int | None = None, **config: object
    ) -> None:
        """See Client.create_topic."""
        await self._run(_calls.create_topic(name, partitions, config))

    async def create_token(self, ttl: Duration = 900) -> str:
        """See Client.create_token."""
        return await self._run(_calls.create_token(ttl))
