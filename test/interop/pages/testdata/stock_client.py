"""Reads a stream with LaunchDarkly's client, and prints the offset of each record."""

import json
import sys

from ld_eventsource import SSEClient
from ld_eventsource.config import ErrorStrategy

client = SSEClient(sys.argv[1], error_strategy=ErrorStrategy.always_continue())
for event in client.events:
    if event.event == "message":
        print("offset", json.loads(event.data)["offset"], flush=True)
