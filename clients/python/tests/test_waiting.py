"""Tests of wait_job and stream."""

import asyncio
import threading
from contextlib import aclosing, closing
from datetime import UTC, datetime
from itertools import islice
from typing import Any
from unittest.mock import patch

import trio
from brokers import TIMEOUT
from case import BrokerCase

from skeinmq import Message, SkeinError, UnknownJob
from skeinmq._stream import Stream


class WaitJob(BrokerCase):
    def setUp(self) -> None:
        super().setUp()
        self.client.declare_queue(self.topic, self.topic, ordering="latest")

    def test_each_end(self) -> None:
        keys = ["a", "a", "b", "c"]
        messages = [Message(n, key=key) for n, key in enumerate(keys)]
        ids = [stored.id for stored in self.client.produce_batch(self.topic, messages)]

        def finish() -> None:
            self.client.cancel_job(self.topic, ids[3])
            self.client.ack(self.client.receive(self.topic, self.topic, wait=30))
            self.client.nack(self.client.receive(self.topic, self.topic, wait=30), dead=True)

        async def main() -> list[str]:
            client = self.connect_async()
            waits = asyncio.gather(*(client.wait_job(self.topic, job_id) for job_id in ids))
            await asyncio.to_thread(finish)
            return [job.state for job in await waits]

        self.assertEqual(asyncio.run(main()), ["replaced", "acked", "dead", "canceled"])
        self.assertEqual(self.client.wait_job(self.topic, ids[1], timeout=0).state, "acked")

    def test_outage(self) -> None:
        job_id = self.client.produce(self.topic, 1).id
        self.client.cancel_job(self.topic, job_id)
        client = self.faulty("503,drop,pass", timeout=0.1)
        self.assertEqual(client.wait_job(self.topic, job_id).state, "canceled")

    def test_timeout(self) -> None:
        job_id = self.client.produce(self.topic, 1).id
        self.assertRaises(TimeoutError, self.client.wait_job, self.topic, job_id, 0.2)
        with self.assertRaises(TimeoutError) as caught:
            self.faulty("silence").wait_job(self.topic, job_id, 0.2)
        self.assertIsInstance(caught.exception.__cause__, SkeinError)

    def test_unknown_job(self) -> None:
        self.assertRaises(UnknownJob, self.client.wait_job, self.topic, f"{self.topic}:0:7")


class Streams(BrokerCase):
    def test_filters_and_values(self) -> None:
        large = "é\n\n" * 100_000
        messages = [
            Message(1, key="ann"),
            Message(2, key="bob", headers={"kind": "a"}),
            Message(large, key="ann", headers={"kind": "a"}),
            Message(b"\xff", key="ann", headers={"kind": "a"}),
        ]
        self.client.produce_batch(self.topic, messages)
        start = datetime(2020, 1, 1, tzinfo=UTC)
        for decode in (False, True):
            stream = self.client.stream(
                self.topic, from_=start, key="ann", headers={"kind": "a"}, decode=decode
            )
            with closing(stream):
                first, second = islice(stream, 2)
            self.assertEqual((first.value, first.offset, second.raw), (large, 2, b"\xff"))

    def test_errors(self) -> None:
        unset: Any = None
        self.assertRaises(TypeError, next, self.client.stream(self.topic, key=unset))
        self.assertRaises(TypeError, next, self.client.stream(self.topic, headers={"user": unset}))
        with self.assertRaises(SkeinError) as caught:
            next(self.client.stream("secret"))
        self.assertEqual(caught.exception.status, 403)

    def test_resumes_exactly(self) -> None:
        self.client.produce(self.topic, "old")
        stream = Stream(self.client._sessions.get(), self.topic, "latest", ..., None, False)
        self.addCleanup(stream.close)

        def read() -> list[object]:
            while not (records := stream.read()):
                pass
            return [record.value for record in records]

        while stream._last_id is None:
            stream.read()
        for value in ("first", "second"):
            stream.close()  # as if the connection broke
            self.client.produce(self.topic, value)
            self.assertEqual(read(), [value])

        stream.close()
        self.brokers.admin("DELETE", f"/topics/{self.topic}")
        self.client.create_topic(self.topic, 1)
        self.client.produce(self.topic, "new")
        self.assertEqual(read(), ["new"])

    def test_event_loops(self) -> None:
        self.client.produce(self.topic, 1)
        client = self.connect_async()
        closed = threading.Semaphore(0)
        close = Stream.close

        def observe_close(stream: Stream) -> None:
            close(stream)
            closed.release()

        async def first() -> object:
            async with aclosing(client.stream(self.topic, from_="earliest")) as stream:
                return (await anext(stream)).value

        async def cancel() -> None:
            await asyncio.wait_for(anext(client.stream(self.topic)), 0.2)

        with patch.object(Stream, "close", observe_close):
            self.assertEqual((asyncio.run(first()), trio.run(first)), (1, 1))
            self.assertRaises(TimeoutError, asyncio.run, cancel())
        for _ in range(3):
            self.assertTrue(closed.acquire(timeout=TIMEOUT))
