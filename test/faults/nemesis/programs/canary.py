"""Uses the Python library at a steady rate. See ../libraries.py."""

import itertools
import os
import sys
import threading
import time
import traceback
from typing import Any

from skeinmq import Client, Job, Message

INTERVAL_SECONDS = 1.5

client = Client(sys.argv[1])
topic = sys.argv[2]
partitions = int(sys.argv[3])


def report(operation: str, partition: int, value: dict[str, Any]) -> None:
    if "id" in value:  # ballast has none
        os.write(sys.stdout.fileno(), f"{operation} {partition} {value['id']}\n".encode())


def await_tick() -> None:
    """Writes at the same moment share requests, which keeps the load low."""
    time.sleep(INTERVAL_SECONDS - time.time() % INTERVAL_SECONDS)


def write(partition: int) -> None:
    for n in itertools.count():
        value = {"id": f"{partition}-{n}"}
        client.produce(topic, value, partition=partition)
        report("writes", partition, value)
        await_tick()


def transact() -> None:
    for n in itertools.count():
        value = {"id": f"transaction-{n}"}
        client.transact([Message(value, topic=topic, key=str(n))])
        report("transactions", 0, value)
        await_tick()


def read(partition: int) -> None:
    for record in client.follow(topic, partition, 0):
        report("reads", partition, record.value)


def run_job(job: Job) -> None:
    report("jobs", job.partition, job.value)


def exit_on_error(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = exit_on_error
threading.Thread(target=transact, daemon=True).start()
for loop, number in itertools.product([write, read], range(partitions)):
    threading.Thread(target=loop, args=[number], daemon=True).start()
client.work(topic, topic, run_job, concurrency=32)
