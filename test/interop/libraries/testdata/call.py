"""The Python program of callPrograms."""

import json
import os
import sys

from skeinmq import Client, NotWritten, OutcomeUnknown

URL = os.environ["SKEIN_URL"]
TOPIC = os.environ["QUEUE"]

if sys.argv[1] == "declare":
    Client(URL).declare_topic(TOPIC, **json.loads(sys.argv[2]))
elif sys.argv[1] == "produce":
    try:
        Client(URL, timeout=3).produce(TOPIC, 1)
    except OutcomeUnknown:
        print("outcome unknown")
    except NotWritten:
        print("not written")
elif sys.argv[1] == "stream":
    for record in Client(URL).stream(TOPIC, from_="earliest"):
        print("value", record.text, flush=True)
else:
    for record in Client(URL).follow(TOPIC, 0, 0):
        print("value", record.text, flush=True)
