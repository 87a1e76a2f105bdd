"""Produce an order, and print each order of the topic as a job, over HTTP."""

import os

from skeinmq import Client

with Client(os.environ.get("SKEIN_URL", "http://127.0.0.1:9250")) as client:
    client.produce("orders", {"source": "python-http"}, key="customer-7")
    client.declare_queue("python-http", "orders", from_="earliest")  # other queues read it too
    client.work("python-http", "orders", lambda job: print(job.key, job.value, flush=True))
