"""Declares a queue on each of its arguments at once. See testOldBrokerDeclarations."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

from skeinmq import Client

queue, *topics = sys.argv[1:]
client = Client(os.environ["SKEIN_URL"])


def declare(topic: str) -> None:
    client.declare_queue(queue, topic, max_deliveries=1, max_per_key=None, paused=None)


client.declare_topic(topics[0], 1, retentionMs="1h")
with ThreadPoolExecutor(len(topics)) as pool:
    list(pool.map(declare, topics))
