"""Usage: share.py BROKER TOPIC GROUP. Prints each delivery as KEY VALUE VERDICT UNIX_MS.

It releases the first delivery of the value 1, and accepts all others.
"""

import sys
import time

from confluent_kafka import AcknowledgeType, ShareConsumer

broker, topic, group = sys.argv[1:]
config = {"bootstrap.servers": broker, "group.id": group, "share.acknowledgement.mode": "explicit"}

with ShareConsumer(config) as consumer:
    consumer.subscribe([topic])
    while True:
        for message in consumer.poll(1):
            assert message.error() is None, message.error()
            key, value = int(message.key() or b""), int(message.value() or b"")
            fails = value == 1 and message.delivery_count() == 1
            verdict = AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT
            print(key, value, verdict.name, time.time_ns() // 1_000_000, flush=True)
            consumer.acknowledge(message, verdict)
