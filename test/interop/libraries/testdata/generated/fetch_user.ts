// Uses the client of OpenAPI Generator as its types suggest.

import { Configuration, ConsumeApi, ProduceApi, QueuesApi, TopicsApi } from "./fetch_api";

function expect(got: unknown, want: unknown): void {
  if (JSON.stringify(got) !== JSON.stringify(want))
    throw new Error(`got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
}

export async function main(basePath: string): Promise<void> {
  const config = new Configuration({ basePath });
  const [producer, queues, consumer] = [new ProduceApi(config), new QueuesApi(config), new ConsumeApi(config)];
  const [topic, queue, consumerId] = ["fetch", "fetch", "fetch"];
  await producer.produce({ topic, body: "hello", partitionKey: "k", skeinHeader: "h=v" });

  const [job] = (await queues.receive({ queue, topic, wait: "30s" })) ?? [];
  expect([job.value, job.key, job.headers], ["hello", "k", [["h", "v"]]]);
  await queues.ackRecords({ queue, receipt: [job.receipt] });
  expect((await queues.describeQueue({ queue })).backlog, 0);
  expect((await new TopicsApi(config).describeTopic({ topic })).logs.length, 12);
  expect((await producer.transact({ recordInput: [{ topic: "fetch.out", value: { n: 1 } }] })).status, "committed");

  await consumer.register({ consumerId, group: "fetch.group", topic: [topic], from: "earliest" });
  let ack = "";
  for (let i = 0; i < 2; i++) {
    // The second poll does not commit the first.
    const result = await consumer.poll({ consumerId, format: "json", ack: "none", wait: "30s" });
    expect(result?.batches[0].records[0].value, "hello");
    ack = result?.pollId ?? "";
  }
  await consumer.commit({ consumerId, ack });
  expect(await consumer.poll({ consumerId, format: "json", ack: "none" }), null);
}
