"""A program passes its unset options as None, to a queue that an operator has configured."""

import json
from urllib.request import Request, urlopen

from _common import NAME, URL
from skeinmq import Client, SkeinError

CONFIGURED: dict[str, dict[str, object]] = {
    "paused": {"paused": True},
    "ordering": {"ordering": "key"},
    "delays": {"delays": False},
    "filter": {"filter": ["type=image"]},
    "retry_delay_max": {"retryDelay": "1h"},
}

client = Client(URL)
client.create_topic(NAME)
for option, configured in CONFIGURED.items():
    queue = f"{NAME}.{option}"
    url = f"{URL}/v1/queues/{queue}"
    definition = json.dumps({"topics": [NAME], "from": "earliest", **configured}).encode()
    urlopen(Request(url, definition, method="PUT")).close()
    try:
        client.declare_queue(queue, NAME, max_deliveries=9, **{option: None})
    except SkeinError as error:
        print(option, "raised", error.status)
    with urlopen(url) as response:
        status = json.load(response)
    print(option, [status.get(name) for name in (*configured, "maxDeliveries")])
