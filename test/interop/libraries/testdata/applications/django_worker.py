"""A worker with default options, whose handler uses Django's ORM. See TestSideBySide.

With the argument "heap", the process also holds a table of 300,000 rows. With "forked", its parent
holds that table, and the worker opens two lasting connections.
"""

import gc
import json
import os
import re
import socket
import sys
import threading
import time
from pathlib import Path
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.db import connection
from skeinmq import Client, Job, Message

JOBS = 1000
URL = os.environ["SKEIN_URL"]
MODE = sys.argv[1]


def private_bytes() -> int:
    """Return the memory that the process shares with no other, such as its parent."""
    sizes = re.findall(r"Private_Dirty:\s*(\d+)", Path("/proc/self/smaps_rollup").read_text())
    return int(sizes[0]) * 1024


def full_collections() -> int:
    return int(gc.get_stats()[2]["collections"])


def work() -> None:
    lasting: list[socket.socket] = []
    open_files: list[int] = []
    stop = threading.Event()

    def handle(job: Job) -> None:
        if MODE == "forked" and len(lasting) < 2:
            address = urlsplit(URL)
            lasting.append(socket.create_connection((address.hostname, address.port or 80)))
        with connection.cursor() as cursor:
            cursor.execute("select 1")
        open_files.append(len(os.listdir("/proc/self/fd")))
        if len(open_files) == JOBS:
            stop.set()

    client = Client(URL)
    client.produce_batch("jobs", map(Message, range(JOBS)))
    collections = full_collections()
    began = time.process_time()
    client.work("jobs", "jobs", handle, stop=stop)
    cpu = time.process_time() - began
    collections = full_collections() - collections
    outcome = f"{len(open_files)} jobs, {collections} full GCs, {max(open_files)} open files"
    print(json.dumps({"outcome": outcome, "cpuSeconds": cpu, "memoryBytes": private_bytes()}))


database = {"ENGINE": "django.db.backends.sqlite3", "NAME": Path(os.environ["TMPDIR"], "db")}
settings.configure(DATABASES={"default": database})
django.setup()
table = [{"id": n, "tags": [str(n)]} for n in range(0 if MODE == "plain" else 300_000)]
gc.collect()  # so that Python's own next collection is not about to be due
if MODE == "forked" and os.fork() != 0:
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
work()
