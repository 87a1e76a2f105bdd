"""One service declares a queue over a slow link, while others add their topics and take jobs."""

import json
from urllib.request import urlopen

from _common import NAME, URL, Proxy
from skeinmq import Client

started: list[str] = []


def start_service(url: str, topic: str) -> None:
    with Client(url) as client:
        client.declare_queue(NAME, topic, max_deliveries=9)
    with Client(URL) as client:
        client.produce(topic, 1)
        client.ack(client.receive(NAME, topic, wait=20))
    started.append(topic)


class SlowLink(Proxy):
    """Holds each request for the queue until another service has started."""

    do_PUT = do_PATCH = Proxy.do_POST

    def forward(self, body: bytes) -> None:
        if "/queues/" in self.path:
            start_service(URL, f"{NAME}.{len(started)}")
        super().forward(body)


start_service(SlowLink.start(), f"{NAME}.slow")
with urlopen(f"{URL}/v1/queues/{NAME}") as response:
    topics = json.load(response)["topics"]
print("removed topics:", len(set(started) - set(topics)))
