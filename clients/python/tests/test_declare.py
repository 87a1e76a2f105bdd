"""A declaration takes effect, or is rejected."""

import asyncio
from datetime import timedelta

from case import BrokerCase

from skeinmq import NotWritten


class Declarations(BrokerCase):
    def test_topic(self) -> None:
        def config() -> object:
            return self.brokers.admin("GET", f"/topics/{name}")["config"]

        name = self.topic + ".new"
        client = self.connect(self.brokers.urls[0])
        client.declare_topic(name, 2, retentionMs="1d", retentionBytes=None)
        for _ in range(2):
            client.declare_topic(name, retentionMs=timedelta(days=7), retainUnsettled=True)
        self.assertEqual(config(), {"retentionMs": 7 * 86_400_000, "retainUnsettled": True})
        asyncio.run(self.connect_async(self.brokers.urls[0]).declare_topic(name, retentionMs=None))
        self.assertEqual(config(), {"retainUnsettled": True})
        client.declare_topic(name, 4)
        self.assertEqual(client.produce(name, 1, partition=3).partition, 3)
        self.assertRaisesRegex(NotWritten, "partitions", client.declare_topic, name, 1)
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
