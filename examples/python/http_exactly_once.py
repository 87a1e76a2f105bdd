"""Turn each order into one invoice and one email, exactly once."""

import os

from skeinmq import Client, Job, Message

client = Client(os.environ.get("SKEIN_URL", "http://127.0.0.1:9250"))


def bill(job: Job) -> None:
    outputs = [Message({"order": job.value}, key=job.key, topic=t) for t in ("invoices", "emails")]
    client.transact(outputs, ack=job)
    print("billed", job.key, job.value, flush=True)


client.declare_queue("billing", "orders", from_="earliest")  # other queues read it too
client.work("billing", "orders", bill, concurrency=8)
