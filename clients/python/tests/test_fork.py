"""Tests of the Python package across forks."""

import asyncio
import importlib
import multiprocessing
import os
import random
import signal
import socket
import sys
import threading
import warnings
from collections.abc import Callable
from functools import partial
from itertools import islice
from multiprocessing.process import BaseProcess

from brokers import AUTH, TIMEOUT
from case import BrokerCase

from skeinmq import AsyncClient, Client, Job, NotWritten, Record

FORK = multiprocessing.get_context("fork")


class Forks(BrokerCase):
    def setUp(self) -> None:
        warnings.filterwarnings("ignore", ".*multi-threaded, use of fork")
        super().setUp()

    def fork(self, target: Callable[[], object]) -> BaseProcess:
        child = FORK.Process(target=target)
        child.start()
        self.addCleanup(child.kill)
        return child

    def join(self, child: BaseProcess, status: int = 0) -> None:
        child.join(TIMEOUT)
        self.assertEqual(child.exitcode, status)

    def test_each_process_gets_its_own_responses(self) -> None:
        # Without TLS, which would turn a response for another process into a retry.
        client = Client(self.proxy("pass"), auth=AUTH)
        self.addCleanup(client.close)
        client.produce(self.topic, "before")

        def produce(name: str) -> None:
            random.seed(1)  # idempotency keys must differ even so
            for n in range(10):
                value = f"{name} {n}"
                position = client.produce(self.topic, value)
                self.assertRaises(NotWritten, client.produce, self.topic, value, partition=9)
                self.assertEqual(next(client.follow(self.topic, 0, position.offset)).value, value)
            client.close()

        children = [self.fork(partial(produce, f"child {n}")) for n in range(4)]
        produce("parent")
        for child in children:
            self.join(child)

    def test_child_has_its_own_worker_name(self) -> None:
        def receive() -> None:
            job_id = self.client.produce(self.topic, "job").id
            self.client.receive(self.topic, self.topic, wait=25, lease=3600)
            name = self.client.get_job(self.topic, job_id).worker
            self.assertEqual(name, f"{socket.gethostname()}:{os.getpid()}")

        receive()
        self.join(self.fork(receive))

    def test_child_leaves_a_request_in_flight_alone(self) -> None:
        attempts = []
        token = self.token

        def count_attempt() -> str:
            attempts.append(token)
            return token

        client = AsyncClient(self.brokers.urls[0], token=count_attempt, tls=self.brokers.ca)

        async def produce() -> None:
            async with client:
                await client.produce(self.topic, "child")

        async def main() -> None:
            async with client:
                await client.produce(self.topic, "parent")
                await client.read(self.topic, 0, wait=30)
                attempts.clear()
                reading = asyncio.create_task(client.read(self.topic, 0, 1, wait=30))
                await client.read(self.topic, 0)  # leaves an idle connection too
                self.join(self.fork(lambda: asyncio.run(client.aclose())))
                self.join(self.fork(lambda: asyncio.run(produce())))
                page = await reading
                self.assertEqual([record.value for record in page.records], ["child"])
                self.assertEqual(len(attempts), 2)

        asyncio.run(main())

    def test_closed_client_stays_closed(self) -> None:
        self.client.close()
        produce = partial(self.client.produce, self.topic, 1)
        self.join(self.fork(lambda: self.assertRaises(RuntimeError, produce)))

    def test_locks_held_at_the_fork(self) -> None:
        parsing = threading.Event()
        forked = threading.Event()

        class SlowBytes(bytes):
            def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
                parsing.set()
                forked.wait()
                return super().decode(encoding, errors)

        def use_client() -> None:
            with self.client:
                self.client.produce(self.topic, 1)
                records = islice(self.client.follow(self.topic, 0), 1)
                self.assertEqual([record.value for record in records], [1])

        record = Record(self.topic, 0, 0, 0, None, [], SlowBytes(b"1"))
        threading.Thread(target=lambda: record.value, daemon=True).start()
        parsing.wait()
        session = self.client._sessions.get()
        with session.connections._lock, session.sharer._lock:
            child = self.fork(use_client)
        forked.set()
        self.join(child)

    def test_child_that_starts_gevent(self) -> None:
        """The gevent worker of gunicorn --preload patches modules that are already imported."""

        def serve() -> None:
            warnings.simplefilter("ignore")  # about patching late
            importlib.import_module("gevent.monkey").patch_all(ssl=False)
            pool = importlib.import_module("gevent.pool").Pool(20)
            positions = pool.map(partial(client.produce, self.topic), range(100))
            self.assertEqual(len(set(positions)), 100)

        client = Client(self.proxy("pass"), auth=AUTH)
        self.addCleanup(client.close)
        client.produce(self.topic, "before")
        self.join(self.fork(serve))

    def test_child_of_a_handler_can_be_terminated(self) -> None:
        started = FORK.Event()
        children = []

        def idle() -> None:
            started.set()
            signal.pause()

        def handler(job: Job) -> None:
            children.append(self.fork(idle))
            os.kill(os.getpid(), signal.SIGTERM)  # ends work

        self.client.produce(self.topic, 1)
        self.client.work(self.topic, self.topic, handler)
        self.assertTrue(started.wait(TIMEOUT))
        children[0].terminate()
        self.join(children[0], -signal.SIGTERM)

    def test_child_of_a_handler_does_not_settle_the_job(self) -> None:
        stop = threading.Event()
        statuses = []

        def handler(job: Job) -> None:
            stop.set()
            child = os.fork()
            if child == 0:
                if job.value == "exit":
                    sys.exit(3)
                return
            _, status = os.waitpid(child, 0)
            self.client.extend(job)  # raises if the job is settled
            statuses.append(os.waitstatus_to_exitcode(status))

        async def async_handler(job: Job) -> None:
            handler(job)

        async def async_work() -> None:
            async with AsyncClient(self.brokers.urls[0], auth=AUTH, tls=self.brokers.ca) as client:
                await client.work(self.topic, self.topic, async_handler, stop=stop)

        for value, status in {"return": 0, "exit": 3}.items():
            self.client.produce(self.topic, value)
            stop.clear()
            self.client.work(self.topic, self.topic, handler, stop=stop)
            self.assertEqual(statuses, [status])

            self.client.produce(self.topic, value)
            stop.clear()
            asyncio.run(async_work())
            self.assertEqual(statuses, [status, status])
            statuses.clear()
