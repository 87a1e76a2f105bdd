"""Makes one call of the sweep's plan, and prints its CPU time. libraries.go describes the calls."""

import os
import threading
import time

from skeinmq import Client, GroupRecord, Job

client = Client(os.environ["SKEIN_BROKER"], token=os.environ["SKEIN_TOKEN"])
stop = threading.Event()


def wait(queue: str, job_id: str) -> None:
    client.wait_job(queue, job_id)


def stream(topic: str, start: str) -> None:
    for record in client.stream(topic, from_=start):
        if record.value == "needle":
            return


def batches(group: str, topic: str) -> None:
    def handle(records: list[GroupRecord]) -> None:
        if any(record.value == "needle" for record in records):
            stop.set()

    client.consume_batches(group, topic, handle, max_wait=0.1, stop=stop)


def work(queue: str, topic: str) -> None:
    def handle(_: Job) -> None:
        stop.set()

    client.work(queue, topic, handle, stop=stop)


def output(queue: str, topic: str, output_topic: str) -> None:
    [job] = client.receive(queue, topic, wait=10)
    text = client.open_output(output_topic, job)
    text.write("piece")
    text.commit()


print("ready", flush=True)
name, *args = input().split()
began = time.process_time()
globals()[name](*args)
print(f"{time.process_time() - began:f}s", flush=True)
