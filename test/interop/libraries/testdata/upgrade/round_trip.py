"""Produces, consumes or works off numbers. See roundTrip."""

import os
import sys
import time

from skeinmq import Client, GroupRecord, Job

TOPIC = os.environ["TOPIC"]
client = Client(os.environ["SKEIN_URL"])


def produce() -> None:
    n = 0
    while not os.path.exists(os.environ["STOP"]):
        client.produce(TOPIC, n, key=str(n))
        print("stored", n, flush=True)
        n += 1
        time.sleep(0.02)


def handle(record: GroupRecord | Job) -> None:
    os.write(1, f"handled {record.value}\n".encode())  # one write, so that lines do not mix


if sys.argv[1] == "produce":
    produce()
elif sys.argv[1] == "consume":
    client.consume(f"{TOPIC}-group", TOPIC, handle)
else:
    client.work(f"{TOPIC}-queue", TOPIC, handle, concurrency=4, lease=8)
