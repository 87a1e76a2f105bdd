import assert from "node:assert/strict";
import { Client } from "skeinmq";
import { api, check, faulty, token, urls } from "./support/cluster.js";
import { forward, reject, serve } from "./support/servers.js";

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
  await assert.rejects(client.declareQueue(topic, topic, { delays: true, maxRate: null }), /fixed/);
});

check("a rejected creation of a queue is reported", async (topic) => {
  const declared = faulty("pass,409,pass,409").declareQueue(topic, topic, { ordering: "latest" });
  await assert.rejects(declared, { status: 409, message: /PUT.*scripted/ });
});

check("the ordering latest replaces earlier jobs", async (topic) => {
  await client.declareQueue(topic, topic, { ordering: "latest" });
  const first = await client.produce(topic, 1, { key: "a" });
  await client.produce(topic, 2, { key: "a" });
  const [job] = await client.receive(topic, topic, { waitMs: 20_000 });
  assert.equal(job?.value, 2);
  assert.equal((await client.getJob(topic, first.id)).state, "replaced");
  assert.equal((await client.describeQueue(topic)).replaced, 1);
});

check("the settings that delete records are minimums", async (topic) => {
  const { watched, warnings } = watchedClient();
  for (const retentionMs of ["1s", -1, null]) await watched.declareTopic(topic, { config: { retentionMs } });
  for (const retainUnsettled of [true, false]) await watched.declareTopic(topic, { config: { retainUnsettled } });
  const { config } = await api("GET", `/topics/${topic}`);
  assert.deepEqual([config.retentionMs, config.retainUnsettled], [-1, true]);
  assert.deepEqual(warnings, [
    `topic ${topic}: retentionMs stays at -1, because the declared value deletes records`,
    `topic ${topic}: retainUnsettled stays at true, because the declared value deletes records`,
  ]);
});

check("a declared queue keeps its dead-letter topic", async (topic) => {
  const { watched, warnings } = watchedClient();
  await watched.declareQueue(topic, topic, { deadLetterTopic: "" });
  assert.ok(!(await api("GET", `/queues/${topic}`)).deadLetterTopic);
  await api("PATCH", `/queues/${topic}`, { deadLetterTopic: "saved" });
  await watched.declareQueue(topic, topic, { deadLetterTopic: "", leaseMs: 5000 });
  const { deadLetterTopic, lease } = await api("GET", `/queues/${topic}`);
  assert.deepEqual([deadLetterTopic, lease], ["saved", "5s"]);
  assert.deepEqual(warnings, [`queue ${topic}: it keeps its dead-letter topic, although none is declared`]);
});

check("a declaration that lowers a limit of a queue logs the old value", async (topic) => {
  const { watched, warnings } = watchedClient();
  for (const maxDeliveries of [0, 3, 3, 4]) await watched.declareQueue(topic, topic, { maxDeliveries });
  for (const maxRate of ["100/1m", "2/1s", "900/1d", null]) await watched.declareQueue(topic, topic, { maxRate });
  assert.deepEqual(warnings, [
    `queue ${topic}: the declaration lowered maxDeliveries from 0 to 3`,
    `queue ${topic}: the declaration lowered maxRate from none to 100/1m`,
    `queue ${topic}: the declaration lowered maxRate from 2/1s to 900/1d`,
  ]);
});

check("a declaration writes only a difference", async (topic) => {
  const topicSettings = { partitions: 2, config: { retentionMs: "36h", segmentMs: 3600_000 } };
  const queueSettings = { leaseMs: 90_000, maxRate: "100/m", maxPerKey: 0, filter: ["type=a"], paused: null };
  await client.declareTopic(topic, topicSettings);
  await client.declareQueue(topic, topic, queueSettings);
  let writes = 0;
  const url = await serve(async (request, response, body) => {
    if (request.method !== "GET") {
      writes++;
      return reject(response, 403);
    }
    const reply = await forward(`${urls[0]}${request.url}`, request, body);
    response.writeHead(reply.status, reply.headers).end(reply.body);
  });
  /** @type {string[]} */
  const warnings = [];
  const worker = new Client(url, { token, warn: (text) => warnings.push(text) });

  await worker.declareTopic(topic, topicSettings);
  await worker.declareQueue(topic, topic, queueSettings);
  assert.equal(writes, 0);
  await faulty("503,403,503,pass").declareQueue(topic, topic, queueSettings);
  await worker.declareQueue(topic, topic, { maxDeliveries: null });
  assert.match(warnings.join(), /cannot restore maxDeliveries/);
  for (const change of [
    () => worker.declareQueue(topic, topic, { leaseMs: 60_000 }),
    () => worker.declareQueue(topic, topic, { maxRate: "100/s" }),
    () => worker.declareQueue(topic, "another"),
    () => worker.declareTopic(topic, { partitions: 3 }),
    () => worker.declareTopic(topic, { config: { retentionMs: "1d" } }),
  ]) {
    await assert.rejects(change, { name: "NotWritten", status: 403 });
  }
});
