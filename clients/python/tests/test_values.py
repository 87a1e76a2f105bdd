"""The library does not guess what a value or a handler is."""

import asyncio
import copy
import dataclasses
import pickle

import pytest
from case import BrokerCase

from skeinmq import GroupRecord, Job, Message


@pytest.mark.parametrize("raw", [b"cat.png", b"", b"1 2", b"NaN", b"\xff"])
@pytest.mark.parametrize("kind", [Job, GroupRecord])
def test_value_is_json_or_raises(kind: type[Job | GroupRecord], raw: bytes) -> None:
    record = kind.for_test(raw)
    for same in (record, copy.deepcopy(record), pickle.loads(pickle.dumps(record))):
        with pytest.raises(ValueError, match=r"not JSON.*read text"):
            _ = same.value
        assert repr(raw) in repr(same)
        assert dataclasses.asdict(same)["raw"] == raw


def test_text() -> None:
    values = [b"78e51061", "é".encode(), "a", None]
    assert [Job.for_test(value).text for value in values] == ["78e51061", "é", '"a"', ""]
    with pytest.raises(ValueError, match="raw"):
        _ = Job.for_test(b"\xff").text


class WithBrokers(BrokerCase):
    def test_schedule_with_text(self) -> None:
        status = self.client.put_schedule(self.topic, self.topic, b"sales", cron="@yearly")
        self.assertEqual(status.text, "sales")
        self.assertRaisesRegex(ValueError, "read text", lambda: status.value)

    def test_transaction_returns_job_ids(self) -> None:
        later = self.topic + ".later"
        self.client.declare_queue(later, later)
        self.client.produce(self.topic, 0)
        [job] = self.client.receive(self.topic, self.topic, wait=20)
        ids = self.client.transact([Message(n, topic=later, key=str(n)) for n in range(9)], ack=job)
        records = [self.client.get_job(later, str(job_id)).record for job_id in ids]
        self.assertEqual([r and (r.id, r.value) for r in records], [(ids[n], n) for n in range(9)])

    def test_def_that_needs_the_loop_fails_once(self) -> None:
        deliveries = []

        def handle(job: Job) -> None:
            deliveries.append(job.deliveries)
            self.stop.set()
            asyncio.get_running_loop()

        self.client.produce(self.topic, 0)
        with self.assertLogs("skeinmq", "WARNING") as logs:
            asyncio.run(self.connect_async().work(self.topic, self.topic, handle, stop=self.stop))
        self.assertEqual(deliveries, [1])
        self.assertIn("use async def", "".join(logs.output))
