"""One SIGTERM stops both a worker and the server around it.

Differs in fb3d656c: it never called the program's own handler.
"""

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
