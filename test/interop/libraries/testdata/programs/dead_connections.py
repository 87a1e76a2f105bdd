"""A write succeeds although all idle connections lead to a frozen broker."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

from _common import NAME, TIMEOUT, Proxy
from skeinmq import Client

CONNECTIONS = 4
together = threading.Barrier(CONNECTIONS, timeout=TIMEOUT)


class Balancer(Proxy):
    frozen = False

    def forward(self, body: bytes) -> None:
        if self.frozen:
            self.rfile.read()
            return
        if b"before" in body:
            together.wait()
            self.frozen = True
        super().forward(body)


client = Client(Balancer.start(), timeout=15)
with ThreadPoolExecutor(CONNECTIONS) as pool:
    list(pool.map(lambda n: client.produce(f"{NAME}.{n}", "before"), range(CONNECTIONS)))
time.sleep(6)  # for a balancer to notice
print("stored at", client.produce(NAME, "after").offset)
