"""Produce an order and consume the topic over HTTP, with explicit acknowledgements."""

import json
import os
import sys
import time
from contextlib import suppress
from email.message import Message
from http import HTTPStatus
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import Request, urlopen
from uuid import uuid4

URL = os.environ.get("SKEIN_URL", "http://127.0.0.1:9250")
ACCEPT = {"Accept": "application/vnd.skein.records+json"}
JOIN = "group=python-http&topic=orders&from=earliest&ackMode=explicit"


def post(path: str, headers: dict[str, str], body: bytes = b"") -> tuple[Message, bytes]:
    """Return the response's headers and body, retrying transient failures."""
    while True:
        try:
            with urlopen(Request(f"{URL}/v1/{path}", body, headers), timeout=40) as response:
                return response.headers, response.read()
        except (OSError, HTTPException) as error:
            if isinstance(error, HTTPError) and error.code < 500 and error.code not in (421, 429):
                raise
            print("retrying:", error, file=sys.stderr)
            time.sleep(1)


def produce() -> None:
    try:  # murmur2 puts a key in the same partition as Kafka clients do
        post("topics", {}, b'{"name": "orders", "config": {"partitioner": "murmur2"}}')
    except HTTPError as error:
        if error.code != HTTPStatus.CONFLICT:  # it exists with another partitioner
            raise
    order = json.dumps({"source": "python-http"}).encode()
    # The idempotency key prevents a retry from storing the order twice.
    post("topic/orders/messages?partitionKey=customer-7", {"Idempotency-Key": str(uuid4())}, order)


def consume() -> None:
    me, ack = f"consumerId={uuid4()}", "none"
    with suppress(KeyboardInterrupt):
        while True:
            try:
                headers, body = post(f"consumer/poll?{me}&wait=10s&ack={ack}", ACCEPT)
            except HTTPError as error:
                if error.code != HTTPStatus.CONFLICT:  # not a member yet, or expired
                    raise
                post(f"consumer/register?{me}&{JOIN}", {})
                continue
            if not body:
                time.sleep(int(headers.get("Retry-After", 0)))
                continue
            for batch in json.loads(body):
                for record in batch["records"]:
                    print(record.get("key"), record["value"], flush=True)
            ack = headers["Skein-Poll-Id"]  # the next request commits these records
    post(f"consumer/goodbye?{me}&ack={ack}", {})


if __name__ == "__main__":
    produce()
    consume()
