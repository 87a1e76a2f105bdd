"""A worker goes on when its broker restarts without data."""

import os
import queue
import subprocess
import tempfile
import threading

from _common import NAME, TIMEOUT
from skeinmq import Client, Job

HOST = os.environ["FREE_HOST"]
client = Client(f"http://{HOST}:9250")
jobs: queue.SimpleQueue[Job] = queue.SimpleQueue()
threading.Thread(target=client.work, args=(NAME, NAME, jobs.put), daemon=True).start()
for value in ("first cluster", "second cluster"):
    flags = [
        f"--brokers={HOST}",
        f"--bind={HOST}",
        "--ordinal=0",
        f"--data-dir={tempfile.mkdtemp()}",
    ]
    command = [os.environ["BROKER"], "serve", *flags]
    with subprocess.Popen(command, env={}, stderr=subprocess.DEVNULL) as broker:
        try:
            client.produce(NAME, value)
            print(jobs.get(timeout=TIMEOUT).value, flush=True)
        finally:
            broker.kill()
