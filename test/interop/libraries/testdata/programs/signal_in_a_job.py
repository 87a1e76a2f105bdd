"""A job finishes and is acknowledged, whatever the program's own SIGTERM handler does."""

import json
import os
import signal
import sqlite3
import subprocess
import sys
import time
from urllib.request import urlopen

from _common import NAME, URL
from skeinmq import Client, Job


def work(action: str) -> None:
    client = Client(URL)
    database = sqlite3.connect(":memory:", check_same_thread=False)

    def on_signal(*_: object) -> None:
        if action == "resend":  # as tracers and coverage.py do
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            os.kill(os.getpid(), signal.SIGTERM)
        elif action == "close-database":
            database.close()
        elif action == "close-client":
            client.close()
        sys.exit(0)

    def handle(job: Job) -> None:
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(1)
        database.execute("select 1")
        print(action, "finished", flush=True)

    signal.signal(signal.SIGTERM, on_signal)
    client.produce(NAME + action, 1)
    client.work(NAME + action, NAME + action, handle)


if len(sys.argv) > 1:
    work(sys.argv[1])
else:
    for action in ("resend", "close-database", "close-client", "exit"):
        subprocess.run([sys.executable, __file__, action], check=False)
        with urlopen(f"{URL}/v1/queues/{NAME}{action}") as response:
            print(action, "acked", json.load(response)["acked"], flush=True)
