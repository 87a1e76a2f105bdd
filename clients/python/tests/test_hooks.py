"""Hooks around a job."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar

from case import BrokerCase

from skeinmq import DeadLetter, Hook, Job

entered: ContextVar[str] = ContextVar("entered", default="")


def named(name: str) -> Hook:
    @contextmanager
    def hook(job: Job) -> Iterator[None]:
        token = entered.set(entered.get() + name)
        yield
        entered.reset(token)  # raises in another thread or task

    return hook


def fail(job: Job) -> None:
    raise KeyError("email")


async def fail_async(job: Job) -> None:
    fail(job)


class Hooks(BrokerCase):
    def run_job(self, handler: Callable[[Job], object], *hooks: Hook, loop: bool = True) -> str:
        """Return the state of a job after its first delivery."""

        @contextmanager
        def stopping(job: Job) -> Iterator[None]:
            self.stop.set()
            yield

        topic = self.topic
        hooks = (stopping, *hooks)
        self.client.declare_queue(topic, topic, retry_delay=300)
        job_id = self.client.produce(topic, 1).id
        self.stop.clear()
        if loop:
            client = self.connect_async()
            asyncio.run(client.work(topic, topic, handler, hooks=hooks, stop=self.stop))
        else:
            self.client.work(topic, topic, handler, hooks=hooks, stop=self.stop)
        return self.client.get_job(topic, job_id).state

    def test_every_kind_of_handler_runs_inside(self) -> None:
        seen: list[str] = []

        def blocking(job: Job) -> None:
            seen.append(entered.get())

        async def asynchronous(job: Job) -> None:
            await asyncio.sleep(0)
            blocking(job)

        def returning_coroutine(job: Job) -> object:
            return asynchronous(job)

        self.assertEqual(self.run_job(blocking, named("a"), named("b"), loop=False), "acked")
        for handler in (blocking, asynchronous, returning_coroutine):
            self.assertEqual(self.run_job(handler, named("a"), named("b")), "acked")
        self.assertEqual(seen, ["ab"] * 4)

    def test_suppressed_failure_is_not_acknowledged(self) -> None:
        for handler in (fail, fail_async):
            self.assertEqual(self.run_job(handler, lambda _: suppress(KeyError)), "waiting")

    def test_hook_replaces_the_failure(self) -> None:
        @asynccontextmanager
        async def giving_up(job: Job) -> AsyncIterator[None]:
            try:
                yield
            except KeyError as error:
                raise DeadLetter("invalid") from error

        self.assertEqual(self.run_job(fail_async, giving_up), "dead")
