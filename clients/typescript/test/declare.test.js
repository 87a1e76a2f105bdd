import assert from "node:assert/strict";
import { Client } from "skeinmq";
import { api, check, token, urls } from "./support/cluster.js";

const client = new Client(urls[0], { token }); // the broker that api asks

check("a declared topic gets its settings", async (existing) => {
  for (const topic of [existing, `${existing}.new`]) {
    const settings = { partitions: 2, config: { retentionMs: "1h", retainUnsettled: true, segmentMs: null } };
    await client.declareTopic(topic, settings);
    await client.declareTopic(topic, settings);
    await client.declareTopic(topic);
    const declared = await api("GET", `/topics/${topic}`);
    assert.deepEqual([declared.partitions, declared.config.retentionMs], [2, 3600_000]);

    await client.declareTopic(topic, { config: { retentionMs: null } });
    const { config } = await api("GET", `/topics/${topic}`);
    assert.notEqual(config.retentionMs, 3600_000);
    assert.equal(config.retainUnsettled, true);
    await assert.rejects(client.declareTopic(topic, { partitions: 1 }), /partitions/);
    await assert.rejects(client.declareTopic(topic, { config: { retainUnsetled: true } }), /retainUnsetled/);
  }
});

check("a declared queue gains topics and loses none", async (topic) => {
  const urgent = `${topic}.urgent`;
  await client.declareQueue(topic, topic);
  await client.declareQueue(topic, [urgent, topic]);
  await client.declareQueue(topic, urgent);
  for (const name of [urgent, topic]) {
    const { id } = await client.produce(name, 1);
    assert.equal((await client.getJob(topic, id)).state, "ready");
  }
});

check("null restores the default of a queue", async (topic) => {
  await client.declareQueue(topic, topic, { maxRate: "1/s", leaseMs: 5000, maxDeliveries: 9, retryDelayMs: null });
  await client.declareQueue(topic, topic, { maxRate: null, leaseMs: null, maxDeliveries: undefined });
  const { maxRate, lease, maxDeliveries } = await api("GET", `/queues/${topic}`);
  assert.deepEqual([maxRate, lease, maxDeliveries], [undefined, "30s", 9]);
});
