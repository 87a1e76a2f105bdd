import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { DeadLetter } from "skeinmq";
import { check, client } from "./support/cluster.js";

/**
 * Runs one job with one delivery, and returns its state.
 * @param {string} topic
 * @param {() => unknown} handler
 * @param {import("skeinmq").Hook[]} hooks
 */
async function run(topic, handler, ...hooks) {
  await client.declareQueue(topic, topic, { retryDelayMs: 300_000 });
  const { id } = await client.produce(topic, 1);
  const stop = new AbortController();
  /** @type {import("skeinmq").Hook} */
  const stopping = (_, next) => next().finally(() => stop.abort());
  await client.work(topic, topic, handler, { hooks: [stopping, ...hooks], signal: stop.signal });
  return (await client.getJob(topic, id)).state;
}

check("hooks nest in order", async (topic) => {
  /** @type {string[]} */
  const events = [];
  /** @type {(name: string) => import("skeinmq").Hook} */
  const named = (name) => async (_, next) => {
    events.push(`enter ${name}`);
    await next();
    events.push(`exit ${name}`);
  };
  const handler = () => setImmediate().then(() => events.push("job"));
  assert.equal(await run(topic, handler, named("a"), named("b")), "acked");
  assert.deepEqual(events, ["enter a", "enter b", "job", "exit b", "exit a"]);
});

check("no hook acknowledges a failed job", async (topic) => {
  const fail = () => setImmediate().then(() => Promise.reject(new Error("failed")));
  assert.equal(await run(topic, fail, () => {}), "waiting");
  assert.equal(await run(topic, fail, (_, next) => void next()), "waiting");
  assert.equal(await run(topic, fail, (_, next) => next().catch(() => {})), "waiting");
  assert.equal(await run(topic, fail, (_, next) => next().catch(() => Promise.reject(new DeadLetter("no")))), "dead");
});
