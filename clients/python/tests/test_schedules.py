from brokers import eventually
from case import BrokerCase

from skeinmq import UnknownSchedule


class Schedules(BrokerCase):
    def test_run_now(self) -> None:
        name = self.topic
        self.client.put_schedule(name, self.topic, 7, cron="@yearly", paused=True)
        job_id = self.client.run_schedule(name)
        record = next(self.client.follow(self.topic, 0))
        self.assertEqual(record.value, 7)
        self.assertIn(job_id, (record.id, None))
        self.assertRaises(UnknownSchedule, self.client.run_schedule, "missing")

    def test_skip_if_unfinished(self) -> None:
        name = self.topic
        status = self.client.put_schedule(name, self.topic, 7, every=1, skip_if_unfinished=True)
        self.addCleanup(self.client.delete_schedule, name)
        self.assertTrue(status.skip_if_unfinished)
        eventually(lambda: self.client.get_schedule(name).last_skipped)
        self.assertEqual(self.stored(1), [7])
