"""Tests of a job's output."""

import asyncio

from case import BrokerCase

from skeinmq import Job, LeaseLost, Message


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
