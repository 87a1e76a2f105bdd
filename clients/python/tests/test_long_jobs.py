"""Tests of suspects, stops, cancels, hung handlers and backing off."""

import asyncio
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest.mock import patch

from brokers import TIMEOUT, eventually
from case import BrokerCase
from faults import Suspect

from skeinmq import BackOff, Job, Message

HOUR = 3600

HUNG_PROGRAM = """
import asyncio, contextlib, os, sys, threading
from skeinmq import AsyncClient, _service

async def ignore_cancel(job):
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

def block(job):
    threading.Event().wait()

_service._HUNG_SECONDS = 0
kind, url, ca, queue = sys.argv[1:]
client = AsyncClient(url, token=os.environ["TOKEN"], tls=ca)
handler = block if kind == "thread" else ignore_cancel
asyncio.run(client.work(queue, queue, handler, concurrency=100, job_timeout=0.2))
"""


class WorkerCase(BrokerCase):
    """A worker behind a proxy, which records its requests and marks the job "suspect" as one."""

    def setUp(self) -> None:
        super().setUp()
        self.client.declare_queue(self.topic, self.topic, retry_delay=HOUR, retry_delay_max=HOUR)
        self.requests: list[tuple[str, dict[str, Any]]] = []
        self.started: dict[str, Job] = {}
        self.proceed = threading.Event()
        self.turn: float = HOUR
        self.fault: Callable[[str, dict[str, Any]], int | None] = lambda *_: None

    def observe(self, path: str, body: bytes) -> Suspect | int:
        action = path.partition("?")[0].rpartition("/")[2]
        fields = json.loads(body or "{}")
        status = self.fault(action, fields)
        self.requests.append((action, fields))
        return status or Suspect(self.turn)

    def hang(self, job: Job) -> None:
        self.started[job.value] = job
        self.proceed.wait(2 * TIMEOUT)

    def work(
        self, handler: Callable[[Job], object], queue: str = "", **options: object
    ) -> threading.Thread:
        queue = queue or self.topic
        work: Callable[..., None] = self.connect(self.proxy(self.observe)).work
        thread = self.in_background(partial(work, queue, queue, handler, stop=self.stop, **options))
        self.addCleanup(self.proceed.set)
        return thread

    def start(self, value: str) -> Job:
        """Produce a job, and wait until hang has it."""
        self.client.produce(self.topic, value)
        eventually(lambda: value in self.started)
        return self.started[value]

    def sent(self, action: str, job: Job) -> list[dict[str, Any]]:
        return [
            fields
            for name, fields in self.requests
            if name == action and job.receipt in fields["receipts"]
        ]

    def extensions(self, job: Job) -> list[bool]:
        """Return whether each extension has confirmed the job's start."""
        return [fields.get("started", True) for fields in self.sent("extend", job)]

    def has_reserved(self) -> bool:
        return any(fields.get("started") is False for _, fields in self.requests)

    def state(self, job_id: str) -> tuple[str, int]:
        job = self.client.get_job(self.topic, job_id)
        return job.state, job.deliveries


class Suspects(WorkerCase):
    def test_hung_jobs_delay_others_for_one_turn(self) -> None:
        self.turn = 1
        at_start = []

        def handler(job: Job) -> None:
            if job.value == "suspect":
                at_start.append(self.extensions(self.started["hung"])[-1])
            self.hang(job)

        self.work(handler, concurrency=3)
        hung = self.start("hung")
        suspect = self.start("suspect")
        self.start("good")
        self.assertEqual(at_start, [False])
        self.assertNotEqual(self.extensions(suspect)[-1:], [False])
        eventually(lambda: self.extensions(hung)[-1])

    def test_suspect_waits_for_a_younger_job(self) -> None:
        self.work(self.hang, concurrency=2)
        slow = self.start("slow")
        self.client.produce(self.topic, "suspect")
        eventually(self.has_reserved)
        eventually(lambda: len(self.extensions(slow)) >= 3)
        self.assertTrue(all(self.extensions(slow)))
        self.assertNotIn("suspect", self.started)

        failures = [502]
        self.fault = lambda action, fields: (
            failures.pop() if action == "extend" and failures and "started" not in fields else None
        )
        self.proceed.set()
        eventually(lambda: "suspect" in self.started)
        self.assertTrue(self.extensions(self.started["suspect"])[-1])

    def test_jobs_of_other_workers_are_reserved_during_a_turn(self) -> None:
        self.work(self.hang)
        neighbor = self.start("neighbor")
        at_start = []
        other = self.topic + ".other"
        self.client.produce(other, "suspect")
        self.work(lambda _: at_start.append(self.extensions(neighbor)[-1:]), queue=other)
        eventually(lambda: at_start)
        self.assertEqual(at_start, [[False]])
        eventually(lambda: self.extensions(neighbor)[-1])

    def test_suspects_of_two_clients_do_not_meet(self) -> None:
        other = self.topic + ".other"
        self.client.produce(other, "suspect")
        self.work(self.hang, queue=other)
        eventually(lambda: self.started)
        self.work(self.hang)
        job_id = self.client.produce(self.topic, "suspect").id
        eventually(self.has_reserved)
        self.stop.set()
        eventually(lambda: self.state(job_id) == ("ready", 0))
        self.assertEqual(self.started["suspect"].queue, other)


class Stops(WorkerCase):
    def test_stop_reserves_after_an_extension_in_flight(self) -> None:
        def stop_and_delay(action: str, fields: dict[str, Any]) -> None:
            if action == "extend" and not self.stop.is_set():
                self.stop.set()
                time.sleep(0.5)

        self.fault = stop_and_delay
        self.work(self.hang)
        job = self.start("long")
        eventually(lambda: len(self.extensions(job)) >= 3)
        self.assertEqual(self.extensions(job)[:3], [True, False, False])

    def test_only_an_ordinary_failure_uses_up_a_delivery(self) -> None:
        def handler(job: Job) -> None:
            if job.value == "long":
                self.hang(job)
                return
            self.stop.set()
            raise RuntimeError("out of paper")

        worker = self.work(handler, concurrency=2, stop_timeout=1)
        long = self.start("long")
        failing = self.client.produce(self.topic, "failing")
        worker.join(TIMEOUT)
        self.assertEqual(self.state(long.id), ("ready", 0))
        self.assertEqual(self.state(failing.id), ("waiting", 1))

    def test_queue_with_one_delivery_repeats_no_job(self) -> None:
        self.client.declare_queue(self.topic, self.topic, max_deliveries=1)
        self.work(self.hang, stop_timeout=1)
        job = self.start("long")
        self.stop.set()
        eventually(lambda: self.state(job.id)[0] != "leased")
        self.assertEqual(self.state(job.id)[0], "dead")
        self.assertFalse(self.has_reserved())

    def test_canceling_work_uses_up_no_delivery(self) -> None:
        job_id = self.client.produce(self.topic, 1).id
        client = self.connect_async()

        async def main() -> None:
            running = asyncio.Event()

            async def handler(job: Job) -> None:
                running.set()
                await asyncio.sleep(HOUR)

            work = asyncio.create_task(client.work(self.topic, self.topic, handler, stop=self.stop))
            await running.wait()
            self.assertFalse(work.done())  # asyncio.run cancels it, and the handler

        asyncio.run(main())
        eventually(lambda: self.state(job_id) == ("ready", 0))


class Cancels(WorkerCase):
    def test_task_is_canceled_and_reported_after_it_returns(self) -> None:
        self.client.produce(self.topic, 1)
        client = self.connect_async(self.proxy(self.observe))
        reports = []

        async def handler(job: Job) -> None:
            self.started["job"] = job
            try:
                await asyncio.to_thread(self.client.cancel_job, self.topic, job.id, force=True)
                await asyncio.sleep(TIMEOUT)
            except asyncio.CancelledError:
                await asyncio.sleep(0.5)
                reports.append(self.sent("nack", job))
                raise
            finally:
                self.stop.set()

        with self.assertLogs("skeinmq") as logs:
            asyncio.run(client.work(self.topic, self.topic, handler, lease=HOUR, stop=self.stop))
        self.assertEqual(reports, [[]])
        self.assertEqual(len(self.sent("nack", self.started["job"])), 1)
        self.assertEqual(len(logs.output), 1, logs.output)

    def test_handler_that_ignores_it_loses_its_slot(self) -> None:
        worker = self.work(self.hang, lease=3)
        job = self.start("stubborn")
        self.client.cancel_job(self.topic, job.id, force=True)
        self.start("next")
        self.assertTrue(job.lease_lost)
        self.proceed.set()
        self.stop.set()
        worker.join(TIMEOUT)
        self.assertEqual(self.sent("ack", job) + self.sent("nack", job), [])

    def test_own_ack_interrupts_nothing(self) -> None:
        def handler(job: Job) -> None:
            if job.value == "acked":
                self.client.ack(job)
            self.hang(job)

        self.work(handler, concurrency=2)
        acked = self.start("acked")
        other = self.start("other")
        eventually(lambda: len(self.extensions(other)) >= 2)
        self.assertFalse(acked.lease_lost)


class HungHandlers(WorkerCase):
    def test_process_exits_with_an_error(self) -> None:
        environment = {"TOKEN": self.token, "PYTHONPATH": os.pathsep.join(sys.path)}
        for kind in ("thread", "task"):
            self.client.produce_batch(self.topic, map(Message, range(100)))
            arguments = [kind, self.brokers.urls[0], self.brokers.ca, self.topic]
            result = subprocess.run(
                [sys.executable, "-c", HUNG_PROGRAM, *arguments],
                env={**os.environ, **environment},
                capture_output=True,
                text=True,
                timeout=TIMEOUT,
            )
            self.assertEqual(result.returncode, 1, kind)
            self.assertIn("100 handlers still run", result.stderr.splitlines()[-1])

    def test_handlers_that_obey_their_timeout_do_not_count(self) -> None:
        self.client.produce_batch(self.topic, [Message("slow"), Message("last")])

        async def handler(job: Job) -> None:
            if job.value == "last":
                self.stop.set()
            else:
                await asyncio.sleep(HOUR)

        client = self.connect_async()
        with patch("skeinmq._service._MAX_HUNG", 1):
            asyncio.run(client.work(self.topic, self.topic, handler, job_timeout=1, stop=self.stop))
        self.assertEqual(self.client.describe_queue(self.topic).acked, 1)


class BackingOff(WorkerCase):
    def test_worker_takes_no_job_until_it_stops(self) -> None:
        def handler(job: Job) -> None:
            if job.value == "limited":
                raise BackOff(HOUR)
            self.hang(job)

        worker = self.work(handler, concurrency=3)
        running = self.start("running")
        limited = self.client.produce(self.topic, "limited")
        eventually(lambda: self.state(limited.id) == ("waiting", 0))
        later = self.client.produce(self.topic, "later")  # an open receive may get it
        self.proceed.set()
        eventually(lambda: self.state(running.id)[0] == "acked")
        self.stop.set()
        worker.join(TIMEOUT)
        self.assertFalse(worker.is_alive())
        self.assertEqual((list(self.started), self.state(later.id)), (["running"], ("ready", 0)))

    def test_worker_continues_after_the_delay(self) -> None:
        self.client.produce_batch(self.topic, map(Message, range(2)))
        calls: list[float] = []

        def handler(job: Job) -> None:
            calls.append(time.monotonic())
            if len(calls) == 1:
                raise BackOff(0.5)

        self.work(handler)
        eventually(lambda: len(calls) == 3)
        self.assertGreaterEqual(calls[1] - calls[0], 0.5)
