// A consumer keeps up with live traffic, and neither a backlog nor a slow call holds up its other partitions.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, LeaseLost } from "skeinmq";
import { api, check, client, stored, take, token, until, urls } from "./support/cluster.js";
import { fill, join, members, range } from "./support/members.js";
import { forward, reject, serve } from "./support/servers.js";

/** @import { GroupRecord, RecordHandler } from "skeinmq" */

/** Returns a controller that is aborted after the test at the latest. */
function newGate() {
  const gate = new AbortController();
  members.push(gate);
  return gate;
}

const opened = (/** @type {AbortController} */ { signal }) => signal.aborted || once(signal, "abort");

/**
 * Returns a client whose requests are recorded, each once it has arrived.
 * @param {(url: string, body: string) => number | undefined} [refuse] Returns the status of a scripted error.
 */
async function observed(refuse) {
  /** @type {{ url: string, body: string, status?: number }[]} */
  const requests = [];
  const proxy = await serve(async (request, response, body) => {
    const seen = { url: String(request.url), body: String(body), status: 0 };
    requests.push(seen);
    const status = refuse?.(seen.url, seen.body);
    if (status) return reject(response, status);
    const reply = await forward(urls[0] + request.url, request, body);
    seen.status = reply.status;
    response.writeHead(reply.status, reply.headers).end(reply.body);
  });
  const polls = () => requests.filter(({ url }) => url.includes("/poll"));
  /** Waits until the member has received this many responses with records, and polls again. */
  const received = (/** @type {number} */ count) =>
    until(() => polls().filter(({ status }, i, all) => status === 200 && i < all.length - 1).length >= count);
  return { via: new Client(proxy, { token, warn: () => {} }), requests, polls, received };
}

/** Waits until the group has committed everything. */
function caughtUp(/** @type {string} */ group) {
  return until(async () => {
    /** @type {{ partitions: { lag: number }[] }} */
    const { partitions } = await api("GET", `/groups/${group}`);
    return partitions.every(({ lag }) => lag === 0);
  });
}

check("a batch spans responses", async (topic) => {
  const output = `${topic}.output`;
  await client.createTopic(output, { partitions: 1 });
  const { via, received } = await observed();
  const [gate, stop] = [newGate(), newGate()];
  /** @type {string[]} */
  const calls = [];
  const handle = async (/** @type {GroupRecord<number>[]} */ records) => {
    const values = records.map(({ value }) => value);
    calls.push(values.join(""));
    await opened(gate);
    if (values.includes(6)) throw new Error("bad");
    const messages = values.map((value) => ({ topic: output, value }));
    await via.transact(messages, { ack: records });
    if (values.includes(7)) stop.abort();
  };
  const ended = via.consumeBatches(topic, topic, handle, { maxRecords: 4, maxAttempts: 1, signal: stop.signal });
  for (const value of range(8)) {
    await client.produce(topic, value);
    await received(value + 1);
    await until(() => calls.length === 1);
  }
  gate.abort();
  await ended;
  assert.deepEqual(calls, ["0", "1234", "567", "5", "6", "7"]);
  assert.deepEqual(await stored(output, 7), [0, 1, 2, 3, 4, 5, 7]);
  const [letter] = await take(client.records(`${topic}.letters`, `dlq.${topic}`), 1);
  assert.equal(letter.value, 6);
  await caughtUp(topic);
});

test("a backlog of many partitions starves no other topic", async () => {
  // The names are long, so that they do not fit into a poll's URL.
  const backlog = `ts.backlog.${"x".repeat(150)}`;
  const quiet = "ts.quiet";
  const partitions = 40;
  await client.createTopic(backlog, { partitions });
  await client.createTopic(quiet, { partitions: 1 });
  for (const partition of range(partitions)) await fill(backlog, 60, partition, { padding: "x".repeat(4000) });
  const { via, polls } = await observed();
  const [gate, stop] = [newGate(), newGate()];
  /** @type {string[]} */
  const calls = [];
  const served = new Set();
  /** @satisfies {RecordHandler} */
  const handle = async ({ topic, partition }) => {
    await opened(gate);
    await sleep(10);
    calls.push(topic);
    served.add(`${topic}/${partition}`);
    if (served.size > partitions) stop.abort();
  };
  const ended = via.consume(quiet, [backlog, quiet], handle, { signal: stop.signal });

  // The only slot is taken and the buffer is full, but the member still asks for the other topic.
  const pausesAll = (/** @type {{ body: string }} */ { body }) => body.split(",").length === partitions;
  await until(() => polls().some(pausesAll));
  await client.produce(quiet, 1);
  await until(() => polls().some(({ body }) => body.includes(quiet)));
  gate.abort();
  await ended;
  assert.equal(calls.length, partitions + 1, "each partition gets a turn before any gets a second");
});

/** Starts a member whose first call on partition 0 waits for a gate, and that fails on the other five. */
async function joinWithSlowCall(/** @type {string} */ topic, via = client) {
  await client.createTopic(topic, { partitions: 6 });
  for (const partition of range(6)) await fill(topic, 3, partition);
  const gate = newGate();
  const state = { failing: true, signal: /** @type {AbortSignal | undefined} */ (undefined) };
  /** @satisfies {RecordHandler<number>} */
  const handle = async ({ partition, value }, signal) => {
    if (partition === 0 && value === 1) {
      state.signal = signal;
      await opened(gate);
    }
    // This keeps records in the buffer, which the rebalance must give back.
    if (partition > 0 && value === 1 && state.failing) throw new Error("not yet");
  };
  const member = join(topic, handle, { concurrency: 2, retryDelayMaxMs: 50 }, via);
  await until(() => member.done.length === 6 && state.signal);
  return { gate, member, state };
}

/** Asserts that the members have together finished each record once. */
function assertOnce(/** @type {GroupRecord<number>[]} */ done, /** @type {number} */ count) {
  for (const partition of range(6)) {
    const values = done.filter((record) => record.partition === partition).map(({ value }) => value);
    assert.deepEqual(values.sort(), range(count), `partition ${partition}`);
  }
}

test("a slow call holds up only its partition through a rebalance", async () => {
  const topic = "ts.slow.rebalance";
  const { via, requests } = await observed();
  const { gate, member, state } = await joinWithSlowCall(topic, via);
  const second = join(topic);
  await until(() => requests.some(({ body }) => body.includes("release")));
  state.failing = false;
  const done = () => [...member.done, ...second.done];
  await until(() => done().length === 16);
  for (const partition of range(6)) await client.produce(topic, 3, { partition });
  await until(() => done().length === 21);

  await second.stopAfter(0);
  for (const partition of range(6)) await client.produce(topic, 4, { partition });
  await until(() => done().length === 26);
  assert.equal(state.signal?.aborted, false);
  gate.abort();
  await until(() => done().length >= 30);
  await caughtUp(topic);
  await member.stopAfter(0);
  assertOnce(done(), 5);
});

test("a slow call delays a rebalance at a broker that cannot release", async () => {
  const topic = "ts.slow.old";
  const isRelease = (/** @type {string} */ body) => body.includes("release");
  const { via, requests } = await observed((_, body) => (isRelease(body) ? 400 : undefined));
  const { gate, member, state } = await joinWithSlowCall(topic, via);
  const second = join(topic);
  await until(() => requests.filter(({ body }) => isRelease(body)).length >= 4);
  state.failing = false;
  gate.abort();
  await until(() => member.done.length + second.done.length >= 18);
  await Promise.all([member.stopAfter(0), second.stopAfter(0)]);
  assertOnce([...member.done, ...second.done], 3);
});

test("a hung call that has lost its partition holds up no other", async () => {
  const topic = "ts.slow.seek";
  const { gate, member, state } = await joinWithSlowCall(topic);
  await api("POST", `/groups/${topic}/seek`, { topic, partition: 0, to: "offset", offset: 2, force: true });
  await until(() => state.signal?.aborted);
  state.failing = false;
  await until(() => member.done.length === 16);
  assert.equal(member.done.filter(({ partition }) => partition === 0).length, 1, "two calls of a partition overlap");
  gate.abort();
  await member.stopAfter(18);
  assertOnce(member.done, 3);
});

check("a call that times out is a failed attempt", async (topic) => {
  await fill(topic, 2);
  const gate = newGate();
  /** @type {{ record: GroupRecord<number>, signal: AbortSignal }[]} */
  const hung = [];
  /** @satisfies {RecordHandler<number>} */
  const handle = async (record, signal) => {
    if (record.value > 0) return;
    hung.push({ record, signal });
    await opened(gate);
  };
  assert.deepEqual(await join(topic, handle, { handlerTimeoutMs: 200, maxAttempts: 2 }).stopAfter(1), [1]);
  const attempts = hung.map(({ record, signal }) => `${record.attempts} ${signal.reason.name}`);
  assert.deepEqual(attempts, ["1 TimeoutError", "2 TimeoutError"]);
  await assert.rejects(client.transact([], { ack: hung[0].record }), LeaseLost);
  const [letter] = await take(client.records(`${topic}.letters`, `dlq.${topic}`), 1);
  assert.equal(letter.headers["skein-dlq-reason"], "TimeoutError: the call timed out after 0.2s");
});

check("a group starts at a time only once", async (topic) => {
  await client.produce(topic, "old");
  await sleep(5);
  const from = new Date();
  await client.produceBatch(topic, [{ value: "first" }, { value: "second" }]);
  const values = async (/** @type {Date} */ time, /** @type {number} */ count) =>
    (await take(client.records(topic, [topic, `${topic}.missing`], { from: time }), count)).map(({ value }) => value);
  assert.deepEqual(await values(from, 2), ["first", "second"]);
  assert.deepEqual(await values(new Date(0), 1), ["second"]);
  assert.deepEqual(await values(new Date(), 1), ["second"]);
  await assert.rejects(values(new Date(NaN), 1), /from must be a valid Date/);
});

check("a start time does not apply to an added partition", async (topic) => {
  await fill(topic, 1);
  await join(topic).stopAfter(1);
  await client.declareTopic(topic, { partitions: 2 });
  await client.produce(topic, "unread", { partition: 1 });
  await sleep(5);
  const from = new Date();
  await client.produce(topic, "later", { partition: 1 });
  const [first] = await take(client.records(topic, topic, { from }), 1);
  assert.equal(first.value, "unread");
});

check("a record that cannot be decoded is fetched again without the other partitions", async (topic) => {
  await client.declareTopic(topic, { partitions: 2 });
  await client.produce(topic, new Uint8Array([0, 127, 0, 0, 0, 1]), { partition: 0 }); // an unknown schema
  await client.produce(topic, 1, { partition: 1 });
  /** @type {string[]} */
  const released = [];
  /** @type {typeof fetch} */
  const observe = (url, init) => {
    const { release = [] } = String(url).includes("/commit") ? JSON.parse(String(init?.body ?? "{}")) : {};
    for (const { partition } of release) released.push(String(partition));
    return fetch(url, init);
  };
  /** @satisfies {RecordHandler<number>} */
  const handler = ({ attempts, decodeError }) => assert.ok(!decodeError || attempts === 3);
  const via = new Client(urls, { token, fetch: observe, warn: () => {} });
  const member = join(topic, handler, { decode: true }, via);
  await assert.rejects(member.stopAfter(2), /value cannot be decoded/); // it reads the values afterwards
  assert.deepEqual(released, ["0", "0"]);
});

check("hooks run around each call", async (topic) => {
  await fill(topic, 1);
  /** @type {string[]} */
  const log = [];
  /** @satisfies {import("skeinmq").RecordHook} */
  const swallow = async ({ attempts }, next) => {
    log.push(`attempt ${attempts}`);
    await next().catch(() => log.push("failed"));
  };
  await join(topic, ({ attempts }) => assert.equal(attempts, 2), { hooks: [swallow] }).stopAfter(1);
  assert.deepEqual(log, ["attempt 1", "failed", "attempt 2"]);

  const stopAtOnce = { maxAttempts: 1, onExhausted: /** @type {const} */ ("stop") };
  /** @satisfies {import("skeinmq").BatchHook} */
  const count = (records, next) => log.push(`${records.length} records`) && next();
  const generator = function* () {};
  const ended = client.consumeBatches(`${topic}.2`, topic, () => generator(), { ...stopAtOnce, hooks: [count] });
  await assert.rejects(ended, /generator/);
  assert.equal(log.at(-1), "1 records");
});

check("a member logs its assignment and its recoveries", async (topic) => {
  await fill(topic, 1);
  /** @type {string[]} */
  const log = [];
  const via = new Client(urls, { token, workerName: "pod 7", warn: () => {}, info: (text) => log.push(text) });
  const member = join(topic, ({ attempts }) => assert.equal(attempts, 3), {}, via);
  await until(() => log.length >= 2);
  const { partitions } = await api("GET", `/groups/${topic}`);
  await member.stopAfter(1);
  assert.match(partitions[0].owner, /^pod_7-[0-9a-f]{16}$/);
  assert.deepEqual(log.sort(), [
    `group ${topic}: assigned 1 partition: ${topic}/0`,
    `group ${topic}: record ${topic}/0@0 succeeded on attempt 3`,
  ]);
});

check("no response is committed whole while a transaction holds its partition", async (topic) => {
  let transacted = false;
  // A broker rejects the commit of an offset like this until the transaction is complete.
  let held = true;
  const isCommit = (/** @type {string} */ url) => url.includes("/commit");
  const { via, requests } = await observed((url, body) => (isCommit(url) && transacted && held && body ? 503 : 0));
  await client.produce(topic, 0);
  /** @satisfies {RecordHandler<number>} */
  const handle = (record) => {
    transacted = true;
    return via.transact([], { ack: record });
  };
  const member = join(topic, handle, {}, via);
  const commits = () => requests.filter(({ url }) => isCommit(url));
  await until(() => member.done.length === 1 && commits().length > 0);
  const whileHeld = commits().map(({ body }) => body);
  held = false;
  await member.stopAfter(1);
  assert.ok(!whileHeld.includes(""), "the broker would have taken the partition's records back");
  assert.equal(commits().at(-1)?.body, "");
});

check("an operator finds a failing record and skips it", async (topic) => {
  await fill(topic, 3);
  const via = new Client(urls, { token, workerName: "pod-7", warn: () => {} });
  const member = join(topic, ({ value }) => assert.notEqual(value, 1, "no sku"), { retryDelayMs: 60_000 }, via);
  const blocked = async () => JSON.stringify(await api("GET", `/groups/${topic}/blocked`));
  await until(async () => (await blocked()).includes("no sku"));
  assert.match(await blocked(), /"host":"pod-7"/);
  assert.match(await blocked(), /"location":"test\/progress\.test\.js:\d+/);
  await api("POST", `/groups/${topic}/skip`, { topic, partition: 0, offset: 1 });
  await until(async () => !(await blocked()).includes("no sku"));
  assert.deepEqual(await member.stopAfter(2), [0, 2]);
});
