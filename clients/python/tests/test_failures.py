"""A failed job leads to its line of code."""

import json
import unittest

from brokers import eventually
from case import BrokerCase

from skeinmq import Job, Message
from skeinmq._trace import trace_fields


def send_mail(user: dict[str, str]) -> str:
    return user["email"]


def export(user: dict[str, str]) -> str:
    return user["email"]


class Failures(BrokerCase):
    def test_two_bugs_with_one_message(self) -> None:
        client, queue = self.client, self.topic
        client.declare_queue(queue, queue, max_deliveries=1)
        mail, _, done = client.produce_batch(queue, map(Message, ["mail", "export", "done"]))

        def handler(job: Job) -> None:
            if job.value == "done":
                self.stop.set()
            else:
                {"mail": send_mail, "export": export}[job.value]({})

        with self.assertLogs("skeinmq") as logs:
            client.work(queue, queue, handler, stop=self.stop)
        self.assertIn(f"job {mail.id} failed", "".join(logs.output))
        eventually(lambda: len(list(client.list_dead_letters(queue))) == 2)

        dead = client.get_job(queue, mail.id)
        self.assertEqual((dead.deliveries, dead.reason), (1, "KeyError: 'email'"))
        assert dead.failure
        location = f"tests/test_failures.py:{send_mail.__code__.co_firstlineno + 1} in send_mail"
        self.assertEqual(dead.failure.location, location)
        self.assertRegex(dead.failure.trace, r'send_mail\n +return user\["email"\]\n.* in handler')

        self.assertEqual([group.count for group in client.group_dead_letters(queue)], [2])
        groups = client.group_dead_letters(queue, by_location=True)
        self.assertEqual([group.count for group in groups], [1, 1])
        (letter,) = client.list_dead_letters(queue, location=location)
        self.assertEqual(letter.failure, dead.failure)
        self.assertEqual(client.discard_dead_letters(queue, location=location).discarded, 1)

        last = next(client.list_jobs(queue, state="recent"))
        self.assertEqual((last.id, last.deliveries, last.worker), (done.id, 1, dead.failure.worker))
        self.assertTrue(last.started_at and last.ended_at)
        minutes = client.get_queue_activity(queue).minutes
        self.assertEqual(sum(minute.failed for minute in minutes), 2)


class Traces(unittest.TestCase):
    def test_location_is_own_code_at_the_root_cause(self) -> None:
        def parse() -> None:
            json.loads("{")

        try:
            try:
                parse()
            except ValueError as error:
                raise RuntimeError("wrapped") from error
        except RuntimeError as error:
            fields = trace_fields(error)
        self.assertRegex(fields["location"], r"^tests/test_failures.py:\d+ in parse$")
        self.assertRegex(fields["trace"], r"(?s)^[^\n]*decoder.py.*which caused RuntimeError")
        self.assertEqual(trace_fields(ValueError("never raised")), {})
