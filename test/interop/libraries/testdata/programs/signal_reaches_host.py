"""One SIGTERM stops both a worker and the server around it."""

import os
import signal

from _common import NAME, URL
from skeinmq import Client

received: list[int] = []
signal.signal(signal.SIGTERM, lambda number, _: received.append(number))
client = Client(URL)
client.produce(NAME, 1)
client.work(NAME, NAME, lambda _: os.kill(os.getpid(), signal.SIGTERM))
print("the host received", received)
