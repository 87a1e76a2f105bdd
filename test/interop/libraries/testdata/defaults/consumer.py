"""A consumer that sets only its group and topic. See consumer_defaults_test.go."""

import os
from urllib.request import urlopen

from skeinmq import Client, GroupRecord


def handle(record: GroupRecord) -> None:
    urlopen(os.environ["SERVICE_URL"], record.text.encode()).close()


Client(os.environ["SKEIN_URL"]).consume("billing", "orders", handle)
