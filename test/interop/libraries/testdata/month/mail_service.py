"""A mail service that sets no option. See second_month_test.go for its arguments."""

import os
import sys

from skeinmq import Client, Job


def send(job: Job) -> None:
    is_down = os.path.exists(os.environ["OUTAGE"])
    outcome = "failed" if is_down else "sent"
    os.write(1, f"{outcome} {job.value['mail']}\n".encode())  # one write, so that lines do not mix
    if is_down:
        raise ConnectionError("the mail server is down")


client = Client(os.environ["SKEIN_URL"], auth=("shop", "password"), tls=os.environ["CA_FILE"])
topic = os.environ["TOPIC"]
command, name, *rest = sys.argv[1:]
if command == "work":
    client.work(name, topic, send)
else:
    count, delay = map(int, rest)
    for i in range(count):
        client.produce(topic, {"mail": f"{name}-{i}"}, key=f"customer-{i}", delay=delay or None)
