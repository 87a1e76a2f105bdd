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

/** Returns a client, and the list of its warnings. */
function watchedClient() {
  /** @type {string[]} */
  const warnings = [];
  return { watched: new Client(urls[0], { token, warn: (text) => warnings.push(text) }), warnings };
}

check("declared partitions are a minimum", async (topic) => {
  const { watched, warnings } = watchedClient();
  await api("PATCH", `/topics/${topic}`, { partitions: 6 });
  await watched.declareTopic(topic, { partitions: 3, config: { retentionMs: "1h", segmentMs: null } });
  await client.declareTopic(topic, { partitions: 2 });
  const { partitions, config } = await api("GET", `/topics/${topic}`);
  assert.deepEqual([partitions, config.retentionMs], [6, 3600_000]);
  assert.deepEqual(warnings, [`topic ${topic}: it has more than the 3 declared partitions`]);
});

check("null neither resumes nor throws", async (topic) => {
  const { watched, warnings } = watchedClient();
  const kept = { paused: true, ordering: /** @type {const} */ ("key"), delays: false, filter: ["type=a"] };
  await client.declareQueue(topic, topic, { ...kept, retryDelayMs: 3600_000, maxRate: "5/1s" });
  const resets = { paused: null, ordering: null, delays: null, filter: null, retryDelayMaxMs: null, maxRate: null };
  await watched.declareQueue(topic, topic, { ...resets, maxDeliveries: 9 });
  const { paused, ordering, delays, filter, maxRate, maxDeliveries } = await api("GET", `/queues/${topic}`);
  assert.deepEqual({ paused, ordering, delays, filter }, kept);
  assert.deepEqual([maxRate, maxDeliveries], [undefined, 9]);
  assert.match(warnings.join(), /retryDelayMax keeps its value/);
  await assert.rejects(client.declareQueue(topic, topic, { ordering: "none", maxRate: null }), /fixed/);
});
