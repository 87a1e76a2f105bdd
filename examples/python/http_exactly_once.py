"""Turn each order into one invoice and one email, exactly once, without a client library."""

import json
import os
import sys
import time
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPException, HTTPResponse
from urllib.error import HTTPError
from urllib.request import Request, urlopen
from uuid import uuid4

URL = os.environ.get("SKEIN_URL", "http://127.0.0.1:9250")
RECORDS = "application/vnd.skein.records+json"
JOIN = "group=billing&topic=orders&from=earliest&ackMode=explicit"


def post(path: str, body: bytes = b"") -> HTTPResponse:
    request = Request(f"{URL}/v1/{path}", body, {"Accept": RECORDS, "Content-Type": RECORDS})
    response: HTTPResponse = urlopen(request, timeout=40)
    return response


def process(me: str) -> None:
    with post(f"consumer/poll?{me}&wait=10s&maxRecords=100") as poll:
        batches = json.loads(poll.read() or "[]")
    if not batches:
        time.sleep(int(poll.headers.get("Retry-After", 0)))
        return
    results = [
        {"topic": topic, "key": order.get("key"), "value": {"order": order["value"]}}
        for batch in batches
        for order in batch["records"]
        for topic in ("invoices", "emails")
    ]
    # This writes the results and acknowledges the orders, or does neither.
    ack = poll.headers["Skein-Poll-Id"]
    with post(f"transactions?{me}&ack={ack}", json.dumps(results).encode()) as response:
        print(response.read().decode(), end="", flush=True)


def main() -> None:
    me, registered = f"consumerId={uuid4()}", False
    with suppress(KeyboardInterrupt):
        while True:
            try:
                if not registered:
                    post(f"consumer/register?{me}&{JOIN}").close()
                    registered = True
                process(me)
            except (OSError, HTTPException) as error:
                # Polling again is always safe: orders come back only if nothing was written.
                status = error.code if isinstance(error, HTTPError) else 503
                if status < 500 and status not in (409, 421, 429):
                    raise
                registered = registered and status != HTTPStatus.CONFLICT
                print("retrying:", error, file=sys.stderr)
                time.sleep(1)
    post(f"consumer/goodbye?{me}").close()


if __name__ == "__main__":
    main()
