"""A handler keeps a connection for each thread, and the database's limit is not reached."""

import gc
import os
import threading
import weakref

from _common import NAME, URL
from skeinmq import Client, Job, Message

JOBS = 300
MAX_CONNECTIONS = 100


class Connection:
    """Refers to itself, as Django's does, so only a garbage collection closes it."""

    def __init__(self) -> None:
        self.cycle = self
        weakref.finalize(self, os.close, os.open(os.devnull, os.O_RDONLY))


local = threading.local()
connections: list[weakref.ref[Connection]] = []
open_counts: list[int] = []
stop = threading.Event()


def handle(job: Job) -> None:
    if not hasattr(local, "connection"):
        local.connection = Connection()
        connections.append(weakref.ref(local.connection))
    gc.collect(1)  # in a longer job, the connection reaches the oldest generation
    open_counts.append(sum(connection() is not None for connection in connections))
    if len(open_counts) >= JOBS:
        stop.set()


gc.set_threshold(10**9)  # a large application rarely has a full collection
client = Client(URL)
client.produce_batch(NAME, map(Message, range(JOBS)))
client.work(NAME, NAME, handle, concurrency=8, stop=stop)
print("two such workers fit in the limit:", 2 * max(open_counts) <= MAX_CONNECTIONS)
