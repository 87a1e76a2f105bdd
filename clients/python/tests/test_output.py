"""Tests of a job's output."""

import asyncio
from unittest.mock import patch
from urllib.parse import parse_qs, urlsplit

from case import BrokerCase

from skeinmq import Job, LeaseLost, Message, NotWritten, OutcomeUnknown


class Outputs(BrokerCase):
    def receive(self) -> Job:
        [job] = self.client.receive(self.topic, self.topic, wait=30)
        return job

    def test_attempts_continue_the_text(self) -> None:
        answers = self.topic + ".answers"
        self.client.create_topic(answers, 1)
        self.client.produce(self.topic, "question", timestamp=4_000_000_000_000)

        job = self.receive()
        first = self.client.open_output(answers, job)
        first.write("one ")
        self.client.nack(job, delay=0)

        job = self.receive()
        second = self.client.open_output(answers, job)
        first.write("stale ")
        second.write("two ")
        self.assertRaises(LeaseLost, first.commit)
        job.lease_lost = True
        self.assertRaises(LeaseLost, second.write, "lost ")
        self.client.nack(job, delay=0)

        async def finish(job: Job) -> None:
            third = await self.connect_async().open_output(answers, job)
            await third.write("three")
            await third.commit([Message("bill", topic=answers)])

        asyncio.run(finish(self.receive()))
        result = {"end": "acked", "result": "one two three"}
        self.assertEqual(self.stored(9, answers)[7:], [result, "bill"])
        self.assertEqual(self.client.wait_job(self.topic, job.id).state, "acked")

    def begin(self, partitions: int = 1) -> tuple[str, Job]:
        """Return a new topic for the output, and a running job."""
        answers = self.topic + ".answers"
        self.client.create_topic(answers, partitions)
        self.client.produce(self.topic, "question")
        return answers, self.receive()

    def texts(self, answers: str, job: Job) -> list[str]:
        """Return the texts with which an attempt of each client begins."""
        first = self.client.open_output(answers, job)
        second = asyncio.run(self.connect_async().open_output(answers, job))
        return [first.text, second.text]

    def test_opening_reads_one_partition_until_the_lease_is_lost(self) -> None:
        answers, job = self.begin(partitions=4)
        partition = self.client.produce(answers, {"end": "dead"}, key=job.id).partition
        streams = []

        def fault(path: str, _: bytes) -> str | None:
            if "/stream?" not in path:
                return None
            streams.append(path)
            job.lease_lost = True
            return "503"

        url = self.proxy(fault)
        self.assertRaises(LeaseLost, self.connect(url, 2).open_output, answers, job)
        job.lease_lost = False
        opening = self.connect_async(url, 2).open_output(answers, job)
        self.assertRaises(LeaseLost, asyncio.run, opening)
        for path in streams:
            self.assertEqual(parse_qs(urlsplit(path).query)["partition"], [str(partition)])

    def test_the_text_survives_added_partitions(self) -> None:
        answers, job = self.begin()
        output = self.client.open_output(answers, job)
        for count in (2, 5, 24):
            output.write(f"{count} ")
            self.client.declare_topic(answers, count)
        output.write("end")
        self.assertEqual(self.texts(answers, job), ["2 5 24 end"] * 2)

    def test_an_attempt_after_a_result_starts_empty(self) -> None:
        answers, job = self.begin()
        self.client.open_output(answers, job).write("wrong")
        self.client.produce(answers, {"end": "acked", "result": "wrong"}, key=job.id)
        self.client.open_output(answers, job).write("right")
        self.assertEqual(self.texts(answers, job), ["right"] * 2)

    def test_only_stored_pieces_are_in_the_text(self) -> None:
        answers, job = self.begin()
        too_large = "x" * 1_100_000
        output = self.client.open_output(answers, job)
        self.assertRaises(NotWritten, output.write, too_large)
        output.write("a")
        self.assertEqual(output.text, "a")
        with patch.object(self.client, "produce", side_effect=OutcomeUnknown("no response")):
            self.assertRaises(OutcomeUnknown, output.write, "?")
        self.assertRaises(RuntimeError, output.write, "?")
        self.assertRaises(RuntimeError, output.commit)

        async def finish() -> None:
            output = await self.connect_async().open_output(answers, job)
            writes = [output.write(piece) for piece in ("b", too_large, "c")]
            outcomes = await asyncio.gather(*writes, output.commit(), return_exceptions=True)
            self.assertIsInstance(outcomes[1], NotWritten)

        asyncio.run(finish())
        self.assertEqual(self.stored(6, answers)[5:], [{"end": "acked", "result": "abc"}])

    def test_no_attempt_begins_after_a_cancel(self) -> None:
        answers = self.topic + ".answers"
        self.client.create_topic(answers, 1)
        self.client.produce(self.topic, "question")
        job = self.receive()
        self.client.cancel_job(self.topic, job.id, force=True)
        self.client.produce(answers, {"end": "canceled"}, key=job.id)

        self.assertRaises(LeaseLost, self.client.open_output, answers, job)
        self.assertRaises(LeaseLost, asyncio.run, self.connect_async().open_output(answers, job))
        self.assertEqual(self.stored(1, answers), [{"end": "canceled"}])
