"""Writes and consumes numbered keys with the Python library. See ../growth.py."""

import itertools
import os
import sys
import threading
import time
import traceback

from skeinmq import Client, GroupRecord

WRITE_INTERVAL_SECONDS = 0.25
HANDLING_SECONDS = 0.01

client = Client(sys.argv[1], timeout=240)
topic = sys.argv[2]


def report(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def write(key: str) -> None:
    for n in itertools.count(1):
        client.produce(topic, n, key=key)
        report(f"wrote {key} {n}")
        time.sleep(WRITE_INTERVAL_SECONDS - time.time() % WRITE_INTERVAL_SECONDS)


def handle(record: GroupRecord) -> None:
    report(f"read {record.key!s} {record.value}")
    time.sleep(HANDLING_SECONDS)


def exit_on_error(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = exit_on_error
for name in sys.argv[3:]:
    threading.Thread(target=write, args=[name], daemon=True).start()
sys.stdin.readline()
client.consume("Python", topic, handle, concurrency=4)
