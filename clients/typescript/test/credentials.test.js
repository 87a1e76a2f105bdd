import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "skeinmq";
import { check, client, take, token, urls } from "./support/cluster.js";
import { runProgram } from "./support/programs.js";

/**
 * Returns the value of the first record that a loop gets.
 * @param {Client} via
 * @param {"work" | "consume" | "follow" | "stream"} loop
 * @param {string} topic
 */
async function firstValue(via, loop, topic) {
  if (loop === "work" || loop === "consume") {
    const stop = new AbortController();
    await via[loop](topic, topic, ({ value }) => stop.abort(value), { signal: stop.signal });
    return stop.signal.reason;
  }
  const [record] = await take(loop === "follow" ? via.follow(topic, 0) : via.stream(topic, { from: "earliest" }), 1);
  return record.value;
}

for (const loop of /** @type {const} */ (["work", "consume", "follow", "stream"])) {
  check(`${loop} outlasts its token function`, async (topic) => {
    await client.produce(topic, 7);
    const failures = [() => Promise.reject(new Error("vault is down")), () => "", () => new Promise(() => {})];
    let log = "";
    const flaky = new Client(urls, {
      token: () => failures.shift()?.() ?? token,
      timeoutMs: 1000,
      warn: (text) => (log += text),
    });
    assert.equal(await firstValue(flaky, loop, topic), 7);
    assert.match(log, /vault is down/);
  });
}

check("a rejected token ends a stream only if it is fixed", async (topic) => {
  await client.produce(topic, 7);
  const errorBodies = ["Bad Gateway", '{"error":"unavailable"}'];
  let log = "";
  const renewing = new Client(urls, { token: () => errorBodies.shift() ?? token, warn: (text) => (log += text) });
  assert.equal(await firstValue(renewing, "stream", topic), 7);
  assert.match(log, /401/);
  await assert.rejects(firstValue(new Client(urls, { token: "Bad Gateway" }), "stream", topic), { status: 401 });
});

test("a single call reports the failure of its token function", async () => {
  const failure = new Error("vault is down");
  await assert.rejects(new Client(urls, { token: () => Promise.reject(failure) }).produce("t", 1), failure);
  const hanging = new Client(urls, { token: () => new Promise(() => {}), timeoutMs: 100 });
  await assert.rejects(hanging.produce("t", 1), { name: "NotWritten", transient: true });
});

test("the error that ends a loop is logged", async () => {
  for (const loop of /** @type {const} */ (["work", "consume"])) {
    let log = "";
    await assert.rejects(firstValue(new Client(urls, { token, warn: (text) => (log += text) }), loop, "secret"));
    assert.match(log, /stopped by an error.*403/);
  }
});

/**
 * Runs a job that blocks for longer than its lease, in a program that trusts the brokers through its agent.
 * @param {string} topic
 * @param {string} agentOptions
 */
async function runBlockingJob(topic, agentOptions) {
  await client.declareQueue(topic, topic, { leaseMs: 5000, maxDeliveries: 1 });
  await client.produce(topic, 1);
  const program = `
    import { readFileSync } from "node:fs";
    import https from "node:https";
    import { createSecureContext } from "node:tls";
    import { Client } from "skeinmq";
    const ca = readFileSync(${JSON.stringify(process.env.NODE_EXTRA_CA_CERTS)});
    https.globalAgent = new https.Agent(${agentOptions});
    const stop = new AbortController();
    await new Client("${urls}", { token: "${token}" }).work("${topic}", "${topic}", () => {
      stop.abort();
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 8000);
    }, { signal: stop.signal });`;
  const { stderr } = await runProgram(program, { NODE_EXTRA_CA_CERTS: "" });
  return stderr;
}

check("the standby thread trusts the CA of the global agent", async (topic) => {
  assert.doesNotMatch(await runBlockingJob(topic, "{ ca }"), /cannot extend|run again/);
  assert.equal((await client.describeQueue(topic)).acked, 1);
});

check("the standby thread reports its failures", async (topic) => {
  const log = await runBlockingJob(topic, "{ secureContext: createSecureContext({ ca }) }");
  assert.match(log, /cannot extend leases.*certificate/);
});
