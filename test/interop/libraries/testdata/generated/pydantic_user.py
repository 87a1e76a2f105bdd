"""Uses the client of OpenAPI Generator as its signatures suggest."""

import os

import openapi_client as api

client, name = api.ApiClient(api.Configuration(host=os.environ["SKEIN_URL"])), "pydantic"
producer, queues, consumer = api.ProduceApi(client), api.QueuesApi(client), api.ConsumeApi(client)
producer.produce(name, "hello", partition_key="k", skein_header="h=v")

[job] = queues.receive(name, name, wait="30s")
assert (job.value, job.key, job.headers) == ("hello", "k", [["h", "v"]]), job
queues.ack_records(name, receipt=[job.receipt])
assert queues.describe_queue(name).backlog == 0
assert len(api.TopicsApi(client).describe_topic(name).logs) == 12
output = api.RecordInput(topic=name + ".out", value={"n": 1})
assert producer.transact(record_input=[output]).status == "committed"

consumer.register(name, name + ".group", [name], var_from=api.StartPolicy.EARLIEST)
for _ in range(2):  # the second poll does not commit the first
    result = consumer.poll(consumer_id=name, format="json", ack="none", wait="30s")
    assert result.batches[0].records[0].value == "hello", result
consumer.commit(consumer_id=name, ack=result.poll_id)
assert consumer.poll(consumer_id=name, format="json", ack="none") is None
