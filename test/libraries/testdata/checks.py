"""Tests of the Python package against a secured cluster. See testSecured for the environment."""

import asyncio
import logging
import os
import threading
import time
import unittest
from collections.abc import Callable
from copy import copy
from datetime import datetime, timedelta, timezone
from itertools import islice
from typing import Any

from skeinmq import (
    AsyncClient,
    Client,
    DeadLetter,
    Job,
    LeaseLost,
    Message,
    NotWritten,
    OutcomeUnknown,
    RetryLater,
    SkeinError,
)

URLS, CA = os.environ["SKEIN_URL"].split(","), os.environ["CA_FILE"]
with Client(URLS, auth=("app", "pässword"), tls=CA) as login:
    TOKEN = login.create_token(timedelta(hours=1))
logging.getLogger("skeinmq").setLevel(logging.CRITICAL)


class Checks(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.connect(URLS)
        self.topic = "py." + self._testMethodName
        self.client.create_topic(self.topic, 1)

    def connect(self, url: str | list[str], timeout: float = 30) -> Client:
        client = Client(url, token=lambda: TOKEN + "\n", tls=CA, timeout=timeout)
        self.addCleanup(client.close)
        return client

    def faulty(self, script: str, timeout: float = 30) -> Client:
        return self.connect([f"{os.environ['FAULTY_URL']}/{self.topic}/{script}"], timeout)

    def stored(self, count: int, topic: str = "") -> list[Any]:
        """Return the values of a partition, which has at least count."""
        values = [r.value for r in islice(self.client.follow(topic or self.topic, 0), count)]
        return values + [r.value for r in self.client.read(topic or self.topic, 0, count).records]

    def work(self, handler: Callable[[Job], object], deliveries: int, lease: float = 30) -> None:
        """Run a worker for a number of deliveries."""
        stop, seen = threading.Event(), []

        def counted(job: Job) -> object:
            seen.append(job)
            if len(seen) == deliveries:
                stop.set()
            return handler(job)

        self.client.work(self.topic, self.topic, counted, concurrency=4, lease=lease, stop=stop)

    def test_values_are_exact(self) -> None:
        values = [{"id": 2**63 - 1}, "é\n", "7", 1.5, None, b"\xff\x00", {"$base64": "AA=="}, [], 0]
        headers: list[tuple[str, str | bytes | None]] = [("a", "1"), ("a", b"\xfe"), ("é", None)]
        batch = [Message(value, key=b"\xff", headers=headers) for value in values]
        positions = self.client.produce_batch(self.topic, batch)
        self.assertEqual([p.offset for p in positions], list(range(len(values))))
        for raw in (b' {"n": 1.10}\n', b"NaN", b""):
            self.client.produce(self.topic, raw)
        for url in URLS:  # two of them are not the leader
            records = list(islice(self.connect(url).follow(self.topic, 0), len(values) + 3))
            self.assertEqual([r.value for r in records], [*values, {"n": 1.1}, "NaN", ""])
            self.assertEqual(records[-3].raw, b' {"n": 1.10}\n')
            self.assertEqual((records[0].key, records[0].header_list), (b"\xff", headers))

    def test_retries_store_a_record_once(self) -> None:
        self.faulty("drop,504,429,gateway,pass").produce(self.topic, 1)
        self.faulty("drop,pass").transact([Message(2, topic=self.topic)])
        self.connect([os.environ["CLOSED_URL"]] * 3 + URLS[:1]).produce(self.topic, 3)
        self.assertEqual(self.stored(3), [1, 2, 3])

    def test_outcomes_stay_apart(self) -> None:
        closed = self.connect(os.environ["CLOSED_URL"], 0.3)
        for client in (self.faulty("503", 2), self.faulty("503,400"), closed):
            self.assertRaises(NotWritten, client.produce, self.topic, 0)
        for n, script in enumerate(["drop,503,400", "gateway,401", "504,403"]):
            with self.assertRaises(OutcomeUnknown) as caught:
                self.faulty(script).produce(self.topic, n)
            self.client.produce(self.topic, n, idempotency_key=caught.exception.idempotency_key)
        self.assertEqual(self.stored(3), [0, 1, 2])

    def test_errors_name_the_cause(self) -> None:
        with self.assertRaisesRegex(NotWritten, "403"):
            self.client.produce("secret", 1)
        with self.assertRaisesRegex(NotWritten, "403"):
            self.client.work("q", "secret", print)
        with self.assertRaisesRegex(NotWritten, "403"):
            self.client.create_token()  # with a short-lived token
        with self.assertRaisesRegex(SkeinError, "416"):
            next(self.client.follow(self.topic, 0, 2**62))
        with Client(URLS) as untrusting, self.assertRaisesRegex(NotWritten, "CERTIFICATE"):
            untrusting.produce(self.topic, 1)
        self.assertRaises(ValueError, self.client.produce, self.topic, float("nan"))
        self.assertRaises(ValueError, self.client.produce, "..", 1)
        self.assertRaises(ValueError, Client, "localhost:9250")
        self.assertRaises(TypeError, self.client.produce, self.topic, 1, delay="10m")
        self.assertRaises(TypeError, self.client.work, "q", self.topic, asyncio.sleep)

    def test_delays(self) -> None:
        tomorrow = datetime.now(timezone.utc) + timedelta(days=1)
        self.client.produce(self.topic, "never", deliver_at=tomorrow)
        self.client.produce(self.topic, "never", delay=3600)
        self.client.transact([Message("never", topic=self.topic, delay=timedelta(hours=1))])
        self.client.produce(self.topic, "soon", delay=0.2)
        jobs = self.client.receive("a/b ?", self.topic, max_records=10, wait=30)
        self.assertEqual([job.value for job in jobs], ["soon"])
        self.assertEqual(self.client.extend(jobs, 60) + self.client.ack(jobs), [])

    def test_handler_results(self) -> None:
        values = ["ok", "error", "later", "dead", "swallowed", "generator", "nacked"]
        self.client.produce_batch(self.topic, map(Message, values))
        seen = []

        def handler(job: Job) -> object:
            seen.append(job.value)
            match job.value, job.deliveries:
                case "error", 1:
                    raise ValueError("é\n" * 2000)
                case "later", 1:
                    raise RetryLater(0.1)
                case "dead", _:
                    raise DeadLetter("corrupt")
                case "swallowed", 1:
                    outputs = [Message(1, topic="secret")]
                    self.assertRaises(NotWritten, self.client.transact, outputs, ack=job)
                case "nacked", 1:
                    self.client.nack(job, delay=0.5)
                case "generator", 1:
                    return (n for n in [1])
            return None

        self.work(handler, deliveries=12)
        self.assertCountEqual(seen, [*values, "error", "later", "swallowed", "generator", "nacked"])
        self.assertEqual(self.client.receive(self.topic, self.topic), [])
        letters: list[Job] = []
        self.topic = "dlq." + self.topic
        self.work(letters.append, deliveries=1)
        self.assertEqual(
            (letters[0].value, letters[0].headers["skein-dlq-reason"]), ("dead", "corrupt")
        )

    def test_lost_lease(self) -> None:
        self.client.produce(self.topic, 1)
        lost = []

        def handler(job: Job) -> None:
            self.client.nack(copy(job), delay=0)  # unknown to the worker
            again = self.client.receive(self.topic, self.topic, wait=30)
            while not job.lease_lost:
                time.sleep(0.05)
            with self.assertRaises(LeaseLost):
                self.client.transact([Message(1, topic=self.topic)], ack=job)
            lost.extend(self.client.ack([job, *again]))
            stop.set()

        stop = threading.Event()
        self.client.work(self.topic, self.topic, handler, lease=2, stop=stop)
        self.assertEqual([job.deliveries for job in lost], [1])

    def test_asyncio(self) -> None:
        async def main() -> list[tuple[str, int]]:
            stop, seen = asyncio.Event(), []

            async def handler(job: Job) -> None:
                seen.append((job.value, job.deliveries))
                if job.deliveries == 1:
                    raise RetryLater(0)
                stop.set()
                await asyncio.sleep(0.1)  # work waits for it
                await client.transact([Message("out", topic=self.topic)], ack=job)

            async with AsyncClient(URLS, token=TOKEN, tls=CA) as client:
                late = self.topic + ".late"  # the worker waits for its topic
                worker = asyncio.create_task(client.work(late, late, handler, stop=stop))
                await asyncio.sleep(0.2)
                await client.produce(late, "in")
                await worker
                self.assertEqual((await anext(client.follow(self.topic, 0))).value, "out")
            return seen

        self.assertEqual(asyncio.run(main()), [("in", 1), ("in", 2)])


unittest.main()
