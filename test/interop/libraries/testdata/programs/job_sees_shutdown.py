"""A long job ends early at SIGTERM, because the program handles the signal and passes stop."""

import os
import signal
import threading

from _common import NAME, TIMEOUT, URL
from skeinmq import Client, Job

stop = threading.Event()


def handle(job: Job) -> None:
    os.kill(os.getpid(), signal.SIGTERM)
    print("the job saw the shutdown:", stop.wait(TIMEOUT))


signal.signal(signal.SIGTERM, lambda *_: stop.set())
client = Client(URL)
client.produce(NAME, 1)
client.work(NAME, NAME, handle, stop=stop)
