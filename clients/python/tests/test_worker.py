"""Tests of the Python package under faults and in unusual hosts."""

import asyncio
import json
import os
import signal
import sys
import threading
from typing import Any
from unittest.mock import patch

from brokers import eventually
from case import BrokerCase

from skeinmq import DeadLetter, Job, Message, OutcomeUnknown, Postpone
from skeinmq._threads import Threads


class Workers(BrokerCase):
    def unsettled(self) -> list[dict[str, Any]]:
        records = self.brokers.admin("GET", f"/queues/{self.topic}/records")["records"]
        return sorted(records, key=lambda record: record["offset"])

    def test_results_from_a_task_group(self) -> None:
        failures = [
            [Postpone(3600, "rate limit"), Postpone(3600, "rate limit")],
            [KeyError("user"), Postpone(3600)],
            [DeadLetter("corrupt")],
        ]
        self.client.declare_queue(self.topic, self.topic, retry_delay=300)
        self.client.produce_batch(self.topic, map(Message, range(len(failures))))

        async def fail(error: Exception) -> None:
            raise error

        async def handler(job: Job) -> None:
            if job.value == len(failures) - 1:
                self.stop.set()
            async with asyncio.TaskGroup() as group:
                for error in failures[job.value]:
                    group.create_task(fail(error))

        asyncio.run(self.connect_async().work(self.topic, self.topic, handler, stop=self.stop))
        results = [(record["deliveries"], record["reason"]) for record in self.unsettled()]
        self.assertEqual(results[:2], [(0, "rate limit"), (1, "KeyError: 'user'; and 1 more")])
        letters = "dlq." + self.topic
        letter = self.first_job(letters)
        self.assertEqual(letter.headers["skein-dlq-reason"], "corrupt")

    def test_acks_that_a_receive_leaves_unconfirmed_are_repeated(self) -> None:
        self.client.produce_batch(self.topic, map(Message, range(20)))
        carried: list[str] = []
        ack_bodies: list[bytes] = []

        def fault(path: str, body: bytes) -> str:
            if "/receive" in path and body:
                carried.extend(json.loads(body)["acks"])
            elif "/ack" in path:
                ack_bodies.append(body)
            return "async"

        def handler(job: Job) -> None:
            if job.value == 19:
                self.stop.set()

        self.faulty(fault).work(self.topic, self.topic, handler, stop=self.stop)
        self.assertTrue(carried)
        for receipt in carried:
            self.assertIn(receipt.encode(), b"".join(ack_bodies))
        self.assertEqual(self.unsettled(), [])

    def test_thread_local_state(self) -> None:
        def inherited(reuse_threads: bool) -> set[str]:
            state = threading.local()
            found = set()

            def handler(job: Job) -> None:
                found.add(getattr(state, "value", "nothing"))
                state.value = job.value
                if job.value == "failed":
                    raise DeadLetter()
                if job.value == "last":
                    self.stop.set()

            self.stop.clear()
            self.client.produce_batch(self.topic, map(Message, ["ok", "failed"] * 5 + ["last"]))
            self.client.work(
                self.topic, self.topic, handler, stop=self.stop, reuse_threads=reuse_threads
            )
            return found

        self.assertEqual(inherited(reuse_threads=False), {"nothing"})
        self.assertEqual(inherited(reuse_threads=True), {"nothing", "ok"})

    def test_host_gets_the_signal_after_the_job(self) -> None:
        states = []
        job_id = self.client.produce(self.topic, 1).id

        def host_handler(*_: object) -> None:
            states.append(self.client.get_job(self.topic, job_id).state)

        def handler(job: Job) -> None:
            os.kill(os.getpid(), signal.SIGTERM)
            eventually(lambda: "finishing the running jobs" in str(logs.output))

        previous = signal.signal(signal.SIGTERM, host_handler)
        self.addCleanup(signal.signal, signal.SIGTERM, previous)
        with self.assertLogs("skeinmq") as logs:
            self.client.work(self.topic, self.topic, handler)
        self.assertEqual(states, ["acked"])

    def first_job(self, topic: str) -> Job:
        jobs = []
        stop = threading.Event()

        def handler(job: Job) -> None:
            jobs.append(job)
            stop.set()

        self.client.work(topic, topic, handler, stop=stop)  # waits for the topic
        return jobs[0]

    def test_exit_in_a_task_fails_no_other_job(self) -> None:
        self.client.declare_queue(self.topic, self.topic, retry_delay=300, lease=3600)
        self.client.produce_batch(self.topic, [Message("healthy"), Message("exit")])

        async def handler(job: Job) -> None:
            if job.value == "exit":
                sys.exit(3)
            await asyncio.sleep(3600)

        client = self.connect_async()
        work = client.work(self.topic, self.topic, handler, concurrency=2, stop=self.stop)
        self.assertRaises(SystemExit, asyncio.run, work)
        healthy, culprit = self.unsettled()
        self.assertEqual(culprit["reason"], "SystemExit: 3")
        self.assertEqual(healthy["state"], "leased")  # as after a crash, which isolates it

    def test_closed_loop_returns_its_jobs(self) -> None:
        self.client.declare_queue(self.topic, self.topic, retry_delay=0, lease=3600)
        self.client.produce(self.topic, 1)
        loop = asyncio.new_event_loop()
        loop.set_exception_handler(lambda *_: None)  # its tasks are destroyed while pending

        async def handler(job: Job) -> None:
            loop.stop()
            await loop.create_future()

        work = self.connect_async().work(self.topic, self.topic, handler, stop=self.stop)
        task = loop.create_task(work)
        loop.run_forever()
        loop.close()
        self.assertEqual(len(self.client.receive(self.topic, self.topic, wait=20)), 1)
        self.assertFalse(task.done())

    def test_stop_timeout_holds_in_an_outage(self) -> None:
        client = self.connect(self.proxy(lambda *_: 502 if self.stop.is_set() else None), 300)
        self.client.produce(self.topic, 1)

        def work() -> None:
            client.work(
                self.topic, self.topic, lambda _: self.stop.set(), stop=self.stop, stop_timeout=0.1
            )

        worker = self.in_background(work)
        worker.join(30)
        self.assertFalse(worker.is_alive())

    def test_follow_outlasts_a_proxy(self) -> None:
        statuses = [404, 403]
        url = self.proxy(
            lambda path, _: statuses.pop() if "/records" in path and statuses else None
        )
        client = self.connect(url)
        async_client = self.connect_async(url)
        client.produce(self.topic, 1)
        self.assertEqual(next(client.follow(self.topic, 0)).value, 1)

        async def follow() -> object:
            await async_client.produce(self.topic, 2)
            statuses.append(404)
            return (await anext(async_client.follow(self.topic, 0))).value

        self.assertEqual(asyncio.run(follow()), 1)

    def test_interrupted_caller_strands_no_other(self) -> None:
        """A caller starts the thread for the requests of others, and waits for it to run."""
        start = threading.Thread.start
        ran = threading.Event()

        def interrupted_start(thread: threading.Thread) -> None:
            start(thread)
            raise KeyboardInterrupt

        threads = Threads()
        self.addCleanup(threads.close)
        with patch.object(threading.Thread, "start", interrupted_start):
            self.assertRaises(KeyboardInterrupt, threads.start, ran.set)
        self.assertTrue(ran.wait(20))

    def test_stalled_write_fails_no_other(self) -> None:
        def stall(path: str, body: bytes) -> int | None:
            if b"stalled-partition" not in body:
                return None
            self.stop.wait()
            return 504

        client = self.connect_async(self.proxy(stall), timeout=12)
        self.addCleanup(self.stop.set)

        async def main() -> list[object]:
            values = ["stalled-partition"] * 10 + ["healthy"] * 50
            calls = [client.produce(self.topic, value) for value in values]
            return [*await asyncio.gather(*calls, return_exceptions=True)]

        with patch("skeinmq._sharing.ATTEMPT_TIMEOUT", 4):
            outcomes = asyncio.run(main())
        unknown = [isinstance(outcome, OutcomeUnknown) for outcome in outcomes]
        self.assertEqual(unknown, [True] * 10 + [False] * 50)
