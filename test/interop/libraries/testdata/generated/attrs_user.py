"""Uses the client of openapi-python-client as its signatures suggest."""

import os

from attrs_api import Client
from attrs_api.api.consume import commit, poll, register
from attrs_api.api.produce import produce, transact
from attrs_api.api.queues import ack_records, describe_queue, receive
from attrs_api.api.topics import describe_topic
from attrs_api.models import PollFormat, RecordInput, StartPolicy

client, name = Client(os.environ["SKEIN_URL"]), "attrs"
produce.sync(name, client=client, body="hello", partition_key="k", skein_header="h=v")

[job] = receive.sync(name, client=client, topic=name, wait="30s")
assert (job.value, job.key, job.headers) == ("hello", "k", [["h", "v"]]), job
assert ack_records.sync_detailed(name, client=client, receipt=[job.receipt]).status_code == 204
assert describe_queue.sync(name, client=client).backlog == 0
assert len(describe_topic.sync(name, client=client).logs) == 12
output = RecordInput(topic=name + ".out", value={"n": 1})
assert transact.sync(client=client, body=[output]).status == "committed"

me = {"client": client, "consumer_id": name}
register.sync(**me, group=name + ".group", topic=[name], from_=StartPolicy.EARLIEST)
for _ in range(2):  # the second poll does not commit the first
    result = poll.sync(**me, format_=PollFormat.JSON, ack="none", wait="30s")
    assert result.batches[0].records[0].value == "hello", result
assert commit.sync_detailed(**me, ack=result.poll_id).status_code == 204
assert poll.sync(**me, format_=PollFormat.JSON, ack="none") is None
