"""Tests of the Python package against a secured cluster."""

import asyncio
import ctypes
import os
import pickle
import threading
import time
from collections.abc import Callable
from contextvars import ContextVar
from copy import copy
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import islice
from unittest.mock import patch
from uuid import UUID

import pydantic
from brokers import eventually
from case import BrokerCase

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


class Checks(BrokerCase):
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
        for url in self.brokers.urls:  # two of them are not the leader
            records = list(islice(self.connect(url).follow(self.topic, 0), len(values) + 3))
            found = [r.raw if r.raw == b"\xff\x00" else r.value for r in records[:-2]]
            self.assertEqual(found, [*values, {"n": 1.1}])
            self.assertEqual([r.text for r in records[-2:]], ["NaN", ""])
            self.assertEqual(records[-3].raw, b' {"n": 1.10}\n')
            self.assertEqual((records[0].key, records[0].header_list), (b"\xff", headers))

    def test_retries_store_a_record_once(self) -> None:
        self.faulty("drop,504,429,gateway,pass").produce(self.topic, 1)
        self.faulty("drop,pass").transact([Message(2, topic=self.topic)])
        self.connect([self.brokers.closed_url] * 3 + [self.proxy("pass")]).produce(self.topic, 3)
        self.assertEqual(self.stored(3), [1, 2, 3])

    def test_interim_responses_are_skipped(self) -> None:
        client = self.faulty("hints")
        self.assertEqual([client.produce(self.topic, n).offset for n in range(3)], [0, 1, 2])

    def test_outcomes_stay_apart(self) -> None:
        closed = self.connect(self.brokers.closed_url, 0.3)
        for client in (self.faulty("503,400"), closed):
            self.assertRaises(NotWritten, client.produce, self.topic, 0)
        for n, script in enumerate(["drop,503,400", "gateway,401", "504,403"]):
            with self.assertRaises(OutcomeUnknown) as caught:
                self.faulty(script).produce(self.topic, n)
            self.client.produce(self.topic, n, idempotency_key=caught.exception.idempotency_key)
        self.assertEqual(self.stored(3), [0, 1, 2])

    def test_rejections_until_the_timeout_write_nothing(self) -> None:
        attempts = []

        def unavailable(path: str, body: bytes) -> str:
            attempts.append(path)
            return "503"

        client = self.faulty(unavailable, timeout=30)
        with patch("skeinmq._cluster.time") as clock:
            start = time.monotonic()
            clock.monotonic = lambda: start + 11 * len(attempts)
            self.assertRaisesRegex(NotWritten, "503", client.produce, self.topic, 0)
        self.assertEqual(len(attempts), 3)

    def test_errors_name_the_cause(self) -> None:
        with self.assertRaisesRegex(NotWritten, "403"):
            self.client.produce("secret", 1)
        with self.assertRaisesRegex(NotWritten, "403"):
            self.client.work("q", "secret", print)
        with self.assertRaisesRegex(NotWritten, "403"):
            self.client.create_token()  # with a short-lived token
        with self.assertRaisesRegex(SkeinError, "416"):
            next(self.client.follow(self.topic, 0, 2**62))
        with (
            Client(self.brokers.urls) as untrusting,
            self.assertRaisesRegex(NotWritten, "CERTIFICATE"),
        ):
            untrusting.produce(self.topic, 1)
        self.assertRaises(ValueError, self.client.produce, self.topic, float("nan"))
        self.assertRaises(ValueError, self.client.produce, "..", 1)
        self.assertRaises(ValueError, Client, "localhost:9250")
        with self.assertRaisesRegex(ValueError, "https://"):
            Client(self.brokers.closed_url, auth=("user", "password"), tls=self.brokers.ca)
        with self.assertRaisesRegex(ValueError, "https://"):
            Client([*self.brokers.urls, self.brokers.closed_url], token=self.token)
        self.assertRaises(TypeError, self.client.produce, self.topic, 1, delay="10m")
        self.assertRaises(TypeError, self.client.work, "q", self.topic, asyncio.sleep)

    def test_delays(self) -> None:
        tomorrow = datetime.now(UTC) + timedelta(days=1)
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

    def test_forced_cancel_is_logged_while_the_handler_runs(self) -> None:
        job_id = self.client.produce(self.topic, 1).id

        def handler(job: Job) -> None:
            try:
                self.client.cancel_job(self.topic, job.id, force=True)
                eventually(lambda: any(job_id in line for line in logs.output))
            finally:
                stop.set()

        stop = threading.Event()
        with self.assertLogs("skeinmq", "WARNING") as logs:
            self.client.work(self.topic, self.topic, handler, lease=2, stop=stop)
        self.assertIn(f"job {job_id} was canceled or lost its lease", "".join(logs.output))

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

            async with AsyncClient(
                self.brokers.urls, token=self.token, tls=self.brokers.ca
            ) as client:
                late = self.topic + ".late"  # the worker waits for its topic
                worker = asyncio.create_task(client.work(late, late, handler, stop=stop))
                await asyncio.sleep(0.2)
                await client.produce(late, "in")
                await worker
                self.assertEqual((await anext(client.follow(self.topic, 0))).value, "out")
            return seen

        self.assertEqual(asyncio.run(main()), [("in", 1), ("in", 2)])

    def test_typed_values(self) -> None:
        class User(pydantic.BaseModel):
            id: UUID

        @dataclass
        class Order:
            user: User
            price: Decimal
            at: datetime

        key = UUID(int=7)
        order = Order(User(id=key), Decimal("1.10"), datetime(2030, 1, 2))
        expected = {"user": {"id": str(key)}, "price": "1.10", "at": "2030-01-02T00:00:00"}
        self.client.produce(self.topic, order, idempotency_key=key)
        self.assertRaisesRegex(TypeError, "encoder=", self.client.produce, self.topic, {1})
        self.assertRaisesRegex(
            TypeError, "datetime", self.client.produce, self.topic, 1, deliver_at="9:00"
        )
        with Client(
            self.brokers.urls, token=self.token, tls=self.brokers.ca, encoder=sorted
        ) as client:
            client.produce(self.topic, {2, 1})
        self.assertEqual(self.stored(2), [expected, [1, 2]])
        self.assertEqual(Job.for_test(order).value, expected)

    def test_retry_later_survives_pickling(self) -> None:
        error = pickle.loads(pickle.dumps(RetryLater(60, "busy")))
        self.assertEqual((type(error), error.delay, str(error)), (RetryLater, 60, "busy"))

    def test_timedelta_settings(self) -> None:
        name = self.topic + ".new"
        self.client.create_topic(name, 1, retention=timedelta(days=1))
        self.client.create_topic(name, 1, retention="1d")  # another retention would get 409
        self.client.produce(name, 1)
        self.client.declare_queue(name, name, from_=timedelta(hours=1))
        self.assertEqual([job.value for job in self.client.receive(name, name, wait=20)], [1])

    def test_reasons(self) -> None:
        queue = self.topic + ".new"
        self.client.declare_queue(queue, queue, lease=timedelta(minutes=1), from_="earliest")
        self.client.declare_queue(queue, queue, max_deliveries=1, dead_letter_topic=self.topic)
        self.assertRaisesRegex(
            NotWritten, "409", self.client.declare_queue, queue, queue, delays=False
        )
        reasons = ["CancelledError", "at most 7 days", "caused by KeyError", "raised RetryLater"]
        self.client.produce_batch(queue, map(Message, reasons), partition=0)
        stop = threading.Event()

        async def handler(job: Job) -> None:
            match job.offset:
                case 0:
                    subtask = asyncio.create_task(asyncio.sleep(1))
                    subtask.cancel()
                    await subtask
                case 1:
                    raise RetryLater(timedelta(days=8))
                case 2:
                    raise ValueError("outer") from KeyError("inner")
            stop.set()
            raise RetryLater(1)

        asyncio.run(self.connect_async().work(queue, queue, handler, stop=stop))
        for letter in islice(self.client.follow(self.topic, 0), len(reasons)):
            self.assertIn(letter.value, str(letter.headers["skein-dlq-reason"]))

    def test_plain_def_runs_in_threads(self) -> None:
        self.client.produce_batch(self.topic, map(Message, range(4)))
        stop = threading.Event()
        together = threading.Barrier(4, timeout=60)

        def handler(job: Job) -> None:
            try:
                together.wait()
            finally:
                stop.set()

        asyncio.run(
            self.connect_async().work(self.topic, self.topic, handler, concurrency=4, stop=stop)
        )
        self.assertFalse(together.broken)

    def test_canceled_work_returns_its_jobs(self) -> None:
        self.client.declare_queue(self.topic, self.topic, lease=3600, retry_delay=0)
        self.client.produce(self.topic, 1)

        async def main() -> None:
            async def handler(job: Job) -> None:
                worker.cancel()
                await asyncio.sleep(3600)

            worker = asyncio.create_task(self.connect_async().work(self.topic, self.topic, handler))
            await worker

        self.assertRaises(asyncio.CancelledError, asyncio.run, main())
        self.assertEqual(self.client.receive(self.topic, self.topic, wait=30)[0].deliveries, 1)

    def test_held_gil_is_named(self) -> None:
        def handler(job: Job) -> None:
            ctypes.PyDLL(None).sleep(1)
            while not any("held the GIL" in line for line in logs.output):
                time.sleep(0.05)

        self.client.produce(self.topic, 1)
        with self.assertLogs("skeinmq") as logs:
            self.work(handler, deliveries=1, lease=1)
        self.assertRegex(" ".join(logs.output), "now uses a lease of")

    def test_shared_calls_keep_their_outcomes(self) -> None:
        token: ContextVar[str] = ContextVar("token")

        async def together(script: str, *tokens: str) -> list[object]:
            async def produce(secret: str) -> object:
                token.set(secret)
                return await client.produce(self.topic, script, delay=1)

            url = self.proxy(script)
            async with AsyncClient([url], token=token.get) as client:
                return [*await asyncio.gather(*map(produce, tokens), return_exceptions=True)]

        for error in asyncio.run(together("drop,400", self.token, self.token)):
            assert isinstance(error, OutcomeUnknown), error
            self.client.produce(
                self.topic, "drop,400", delay=1, idempotency_key=error.idempotency_key
            )
        asyncio.run(
            together("404,pass", self.token, self.token)
        )  # as a broker without the route responds
        self.assertIsInstance(asyncio.run(together("pass", self.token, "wrong"))[1], NotWritten)
        self.assertEqual(self.stored(5), ["drop,400"] * 2 + ["404,pass"] * 2 + ["pass"])

    def test_unavailable_broker_is_left(self) -> None:
        urls = [self.proxy("503"), self.proxy("pass")]
        with patch("random.choice", lambda addresses: addresses[0]):
            self.assertEqual(self.connect(urls).produce(self.topic, 1).offset, 0)

    def test_many_receipts_pass_a_proxy(self) -> None:
        client = self.faulty("pass")
        client.produce_batch(self.topic, map(Message, range(200)))
        jobs = client.receive(self.topic, self.topic, max_records=200, wait=30)
        self.assertEqual(len(jobs), 200)
        client.transact([], ack=jobs)

    def test_partition_as_text(self) -> None:
        position = self.client.produce(self.topic, 1, partition="0")  # type: ignore[arg-type]
        self.assertEqual(position.partition, 0)

    def test_proxy_variables(self) -> None:
        with patch.dict(os.environ, all_proxy=self.brokers.closed_url):
            for name in ("http_proxy", "https_proxy", "no_proxy"):
                os.environ[name] = ""
            self.connect(self.brokers.urls).produce(self.topic, "direct")
            remote = self.connect("http://broker.invalid", 0.1)
            self.assertRaisesRegex(NotWritten, "through the proxy", remote.produce, self.topic, 0)
            os.environ["http_proxy"] = self.proxy("pass")
            self.connect("http://broker.invalid").produce(self.topic, "proxied")
        self.assertEqual(self.stored(2), ["direct", "proxied"])
