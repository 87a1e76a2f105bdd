"""A declaration takes effect, or is rejected."""

import asyncio
from collections.abc import Callable
from datetime import timedelta
from typing import Any
from unittest.mock import patch

from case import BrokerCase

from skeinmq import Client, NotWritten


class Declarations(BrokerCase):
    def test_topic(self) -> None:
        def config() -> object:
            return self.brokers.admin("GET", f"/topics/{name}")["config"]

        name = self.topic + ".new"
        client = self.connect(self.brokers.urls[0])
        client.declare_topic(name, 2, retentionMs="1d", retentionBytes=None)
        for _ in range(2):
            client.declare_topic(name, retentionMs=timedelta(days=7), retainUnsettled=True)
        kept = {"partitioner": "murmur2", "retainUnsettled": True}
        self.assertEqual(config(), {"retentionMs": 7 * 86_400_000, **kept})
        asyncio.run(self.connect_async(self.brokers.urls[0]).declare_topic(name, retentionMs=None))
        self.assertEqual(config(), kept)
        client.declare_topic(name, 4)
        self.assertEqual(client.produce(name, 1, partition=3).partition, 3)
        self.assertRaisesRegex(NotWritten, "colour", client.declare_topic, name, colour="red")

    def test_queue_gains_topics_and_loses_none(self) -> None:
        urgent = self.topic + ".urgent"
        self.client.declare_queue(self.topic, self.topic)
        self.client.declare_queue(self.topic, urgent)
        self.assertCountEqual(self.client.describe_queue(self.topic).topics, [self.topic, urgent])

    def test_none_restores_a_default(self) -> None:
        client = self.connect(self.brokers.urls[0])
        client.declare_queue(self.topic, self.topic, max_rate="5/1s", lease=60, max_deliveries=9)
        names = "max_rate lease from_ ordering delays filter paused max_per_key dead_letter_topic"
        client.declare_queue(self.topic, self.topic, **dict.fromkeys(names.split()))
        queue = self.brokers.admin("GET", f"/queues/{self.topic}")
        self.assertFalse(queue.get("maxRate"))
        self.assertEqual((queue["lease"], queue["maxDeliveries"]), ("30s", 9))

    def test_partitions_are_a_minimum(self) -> None:
        def grow(path: str, body: bytes) -> None:
            if path.endswith(self.topic):  # just before the change arrives
                self.brokers.admin("PATCH", f"/topics/{self.topic}", {"partitions": 6})

        with self.assertLogs("skeinmq", "WARNING") as logs:
            self.faulty(grow).declare_topic(self.topic, 3, retentionMs=3_600_000)
        self.assertIn("more than the 3 declared partitions", logs.output[0])
        self.client.declare_topic(self.topic, 2)
        topic = self.brokers.admin("GET", f"/topics/{self.topic}")
        self.assertEqual((topic["partitions"], topic["config"]["retentionMs"]), (6, 3_600_000))

    def test_none_neither_resumes_nor_raises(self) -> None:
        kept = {"paused": True, "ordering": "key", "delays": False, "filter": ["type=a"]}
        self.client.declare_queue(self.topic, self.topic, **kept, retry_delay=3600, max_rate="5/1s")
        resets = dict.fromkeys([*kept, "retry_delay_max", "max_rate", "colour"])
        with self.assertLogs("skeinmq", "WARNING") as logs:
            self.client.declare_queue(self.topic, self.topic, **resets, max_deliveries=99)
        self.assertIn("retry_delay_max keeps its value", logs.output[0])
        queue = self.brokers.admin("GET", f"/queues/{self.topic}")
        self.assertEqual({name: queue[name] for name in kept}, kept)
        self.assertEqual((queue.get("maxRate"), queue["maxDeliveries"]), (None, 99))
        with self.assertRaisesRegex(NotWritten, "fixed"):
            self.client.declare_queue(self.topic, self.topic, delays=True, max_rate=None)

    def test_a_rejected_creation_is_reported(self) -> None:
        client = self.faulty("pass,409,pass,409")
        with self.assertRaisesRegex(NotWritten, "PUT.*409 scripted"):
            client.declare_queue(self.topic, self.topic, ordering="latest")

    def test_latest_replaces_earlier_jobs(self) -> None:
        self.client.declare_queue(self.topic, self.topic, ordering="latest")
        first = self.client.produce(self.topic, 1, key="a")
        self.client.produce(self.topic, 2, key="a")
        jobs = self.client.receive(self.topic, self.topic, wait=20)
        self.assertEqual([job.value for job in jobs], [2])
        self.assertEqual(self.client.get_job(self.topic, first.id).state, "replaced")
        self.assertEqual(self.client.describe_queue(self.topic).replaced, 1)

    def test_none_keeps_the_partitioner(self) -> None:
        name = self.topic + ".new"
        self.client.declare_topic(name, partitioner="crc32", retentionMs="1h")
        self.client.declare_topic(name, partitioner=None, retentionMs=None)
        config = self.brokers.admin("GET", f"/topics/{name}")["config"]
        self.assertEqual(config, {"partitioner": "crc32"})

    def lowered(self, declare: Callable[[], None]) -> list[str]:
        with patch("skeinmq._limits.log.warning") as warning:
            declare()
        texts = [call.args[0] % call.args[1:] for call in warning.call_args_list]
        return [text.partition("lowered ")[2] for text in texts]

    def test_settings_that_delete_records_are_minimums(self) -> None:
        client = self.connect(self.brokers.urls[0])
        path = f"/topics/{self.topic}"
        with self.assertNoLogs("skeinmq", "WARNING"):  # the topic is unused
            client.declare_topic(self.topic, retentionMs="1h", retainUnsettled=True)
        self.brokers.admin("PATCH", path, {"config": {"retentionMs": "30d"}})
        with self.assertLogs("skeinmq", "WARNING") as logs:
            client.declare_topic(self.topic, retention="1h", retainUnsettled=None, segmentMs=5000)
        self.assertIn("retentionMs stays at 2592000000", logs.output[0])
        self.assertIn("retainUnsettled stays at True", logs.output[1])
        config = self.brokers.admin("GET", path)["config"]
        wanted = {"retentionMs": 30 * 86_400_000, "retainUnsettled": True, "segmentMs": 5000}
        self.assertEqual({name: config[name] for name in wanted}, wanted)

    def test_a_queue_keeps_its_dead_letter_topic(self) -> None:
        path = f"/queues/{self.topic}"
        self.client.declare_queue(self.topic, self.topic, dead_letter_topic="")
        self.assertFalse(self.brokers.admin("GET", path).get("deadLetterTopic"))
        self.brokers.admin("PATCH", path, {"deadLetterTopic": "saved"})
        with self.assertLogs("skeinmq", "WARNING") as logs:
            self.client.declare_queue(self.topic, self.topic, dead_letter_topic="", lease=5)
        self.assertIn("keeps its dead-letter topic", logs.output[0])
        queue = self.brokers.admin("GET", path)
        self.assertEqual((queue["deadLetterTopic"], queue["lease"]), ("saved", "5s"))

    def test_a_lower_limit_of_a_queue_is_logged(self) -> None:
        def declare(**settings: object) -> list[str]:
            return self.lowered(
                lambda: self.client.declare_queue(self.topic, self.topic, **settings)
            )

        self.assertEqual(declare(max_deliveries=0), [])
        self.assertEqual(declare(max_deliveries=3), ["maxDeliveries from 0 to 3"])
        self.assertEqual(declare(max_rate="100/1m"), ["maxRate from None to 100/1m"])
        self.assertEqual(declare(max_rate="2/1s", max_deliveries=4), [])
        self.assertEqual(declare(max_rate="900/1d"), ["maxRate from 2/1s to 900/1d"])

    def test_a_worker_needs_no_permission_unless_something_differs(self) -> None:
        config: dict[str, Any] = {"retentionMs": timedelta(hours=36), "segmentMs": "1d"}
        settings = {"lease": 90, "max_rate": "100/m", "max_per_key": 0, "from_": "earliest"}
        admin = self.connect(self.brokers.urls[0])
        admin.declare_topic(self.topic, 2, **config)
        admin.declare_queue(self.topic, self.topic, **settings)
        self.brokers.admin("PUT", "/users/worker", {"password": "pässword"})
        acl = {"principal": "worker", "name": self.topic, "operation": "read"}
        acls = [acl | {"resource": resource} for resource in ("topic", "group")]
        self.brokers.admin("POST", "/acls", {"acls": acls})
        worker = Client(self.brokers.urls[0], auth=("worker", "pässword"), tls=self.brokers.ca)
        self.addCleanup(worker.close)

        worker.declare_topic(self.topic, 2, **config)
        worker.declare_queue(self.topic, self.topic, **settings, paused=None)
        with self.assertLogs("skeinmq", "WARNING") as logs:
            worker.declare_queue(self.topic, self.topic, max_deliveries=None)
        self.assertIn("cannot restore maxDeliveries", logs.output[0])
        for change in (
            lambda: worker.declare_queue(self.topic, self.topic, lease=60),
            lambda: worker.declare_queue(self.topic, self.topic, max_rate="100/s"),
            lambda: worker.declare_queue(self.topic, "another"),
            lambda: worker.declare_topic(self.topic, 3),
            lambda: worker.declare_topic(self.topic, retentionMs="1d"),
        ):
            self.assertRaisesRegex(NotWritten, "403", change)

    def test_no_difference_costs_one_request(self) -> None:
        self.client.declare_queue(self.topic, self.topic, max_deliveries=9)
        bodies: list[bytes] = []
        client = self.faulty(lambda path, body: bodies.append(body))
        client.declare_queue(self.topic, self.topic, max_deliveries=9)
        self.assertEqual(bodies, [b""])

    def test_an_outage_is_not_taken_for_a_difference(self) -> None:
        self.client.declare_queue(self.topic, self.topic)
        self.faulty("503,403,503,pass").declare_queue(self.topic, self.topic)
