// What a member logs and reports about the records that hold it up. Time is virtual, so the broker is a stand-in.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Client, Postpone } from "skeinmq";
import { useVirtualTime } from "./support/clock.js";
import { reject, serve } from "./support/servers.js";

/** @import { ConsumeOptions, RecordHandler } from "skeinmq" */

/**
 * Starts a member at a broker that delivers offsets 0 and 1 of t/0 in each poll that releases everything.
 * @param {import("node:test").TestContext} t
 * @param {RecordHandler<number>} handler
 * @param {ConsumeOptions} [options]
 * @param {import("skeinmq").ClientOptions} [clientOptions]
 */
async function start(t, handler, options, clientOptions) {
  const broker = {
    /** @type {{ blocked: Record<string, unknown>[] }[]} */
    reports: [],
    /** @type {import("node:http").IncomingHttpHeaders[]} */
    nacks: [],
    /** @type {string[]} */
    log: [],
    /** The status of all requests, until the next registration. */
    error: 0,
    /** @type {Record<string, string>} The headers of the next poll's response. */
    headers: {},
    worker: "",
  };
  let polls = 0;
  const url = await serve((request, response, body) => {
    const route = String(request.url);
    if (route.includes("/register")) broker.error = 0;
    if (broker.error) return reject(response, broker.error);
    if (route.includes("/nack")) broker.nacks.push(request.headers);
    if (route.includes("/heartbeat") && body.length > 0) {
      broker.reports.push(JSON.parse(String(body)));
      broker.worker = String(request.headers["skein-worker"]);
    }
    response.setHeader("Skein-Assignment", "1");
    if (!route.includes("/poll")) return response.writeHead(204).end();
    const { headers } = broker;
    broker.headers = {};
    if (route.includes("ahead=")) return response.writeHead(204, headers).end();
    const records = [0, 1].map((offset) => ({ offset, timestamp: 0, key: null, headers: [], value: `${offset}` }));
    response.writeHead(200, { "Skein-Poll-Id": `p-${++polls}` });
    response.end(JSON.stringify([{ topic: "t", partition: 0, records }]));
  });
  useVirtualTime(t);
  const log = (/** @type {string} */ text) => broker.log.push(text);
  const client = new Client(url, { workerName: "pod-7", warn: log, info: log, ...clientOptions });
  const stop = new AbortController();
  const ended = client.consume("g", "t", handler, { ...options, stopTimeoutMs: 1, signal: stop.signal });

  /** Waits for at most five virtual minutes. */
  async function until(/** @type {() => unknown} */ condition) {
    const deadline = performance.now() + 300_000;
    while (!condition() && performance.now() < deadline) await setImmediate();
    if (condition()) return;
    await finish();
    assert.fail(`timed out waiting for ${condition}:\n${broker.log.join("\n")}`);
  }
  const logged = (/** @type {RegExp} */ pattern) => until(() => broker.log.some((line) => pattern.test(line)));
  function finish() {
    stop.abort();
    return ended;
  }
  return { broker, finish, logged, until };
}

test("a slow call is reported and logged", async (t) => {
  const { broker, finish, logged } = await start(t, ({ value }, signal) => value === 1 && once(signal, "abort"));
  await logged(/running for 30s/);
  await finish();
  const slow = broker.log.filter((line) => line.includes("running"));
  assert.deepEqual(slow, ["group g: record t/0@1 has been running for 30s; its partition waits"]);
  const { elapsedMs, ...blocked } = broker.reports[0].blocked[0];
  assert.deepEqual(blocked, { topic: "t", partition: 0, offset: 1, records: 1, attempts: 1 });
  assert.ok(Number(elapsedMs) >= 10_000);
  assert.equal(broker.worker, "pod-7");
});

test("a failing record is reported until it has passed", async (t) => {
  let error = new Error("no sku");
  /** @satisfies {RecordHandler<number>} */
  const project = ({ value }) => {
    if (value === 1) throw error;
  };
  const { broker, finish, until } = await start(t, project, { retryDelayMs: 3000, maxAttempts: 3 });
  await until(() => broker.reports.at(-1)?.blocked[0].attempts === 2);
  const { offset, error: reason, location, elapsedMs } = broker.reports[broker.reports.length - 1].blocked[0];
  assert.deepEqual([offset, reason], [1, "Error: no sku"]);
  assert.match(String(location), /^test\/reports\.test\.js:\d+/);
  assert.ok(Number(elapsedMs) >= 3000);

  error = new Postpone(1000);
  await until(() => broker.reports.at(-1)?.blocked.length === 0);
  error = new Error("still none");
  await until(() => broker.nacks.length === 1);
  await finish();
  assert.equal(broker.nacks[0]["nack-attempts"], "3");
  assert.match(decodeURIComponent(String(broker.nacks[0]["nack-location"])), /^test\/reports\.test\.js:\d+/);
});

test("skipped offsets and the end of an outage are logged", async (t) => {
  let handled = 0;
  const { broker, finish, logged, until } = await start(t, () => handled++);
  await until(() => handled === 2);
  broker.headers = { "Skein-Skipped": "t/0:100-600,t/3:7-8" };
  await logged(/^group g: t\/0: skipped offsets 100 to 599, which retention deleted/);
  await logged(/^group g: t\/3: skipped offsets 7 to 7,/);
  broker.error = 503;
  await logged(/retrying/);
  broker.error = 0;
  await logged(/^group g: recovered after [\d.]+s$/);
  await finish();
});

test("a call that blocks until the session expires is a failed attempt", async (t) => {
  /** @type {number[]} */
  const attempts = [];
  /** @satisfies {RecordHandler<number>} */
  const block = (record) => {
    if (record.value === 0) return;
    attempts.push(record.attempts);
    const { now } = performance;
    performance.now = () => now.call(performance) + 14_000;
    broker.error = 409;
  };
  // With its own fetch, a client has no standby thread.
  const { broker, finish, logged } = await start(t, block, { maxAttempts: 2, onExhausted: "skip" }, { fetch });
  await logged(/t\/0@1 was skipped: TimeoutError: the handler blocked the process for 1[34]\.\ds/);
  await logged(/blocked for 1[34]\.\ds during record t\/0@1, so no heartbeat could be sent/);
  await finish();
  assert.deepEqual(attempts, [1, 2]);
});
