// A receive whose response is overdue costs its jobs no delivery. The tests run in virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "skeinmq";
import { useVirtualTime } from "./support/clock.js";
import { serve } from "./support/servers.js";

const LATE_MS = 8000;

/** @param {string} receipt */
function jobs(receipt) {
  const job = { topic: "t", partition: 0, offset: 0, timestamp: 0, key: null, headers: [], value: "7", text: true };
  return JSON.stringify([{ ...job, receipt, deliveries: 1 }]);
}

/**
 * Returns a client of a queue whose first receive takes LATE_MS. Later ones get the ready and the released jobs.
 * @param {string[]} ready
 */
async function lateQueue(ready = []) {
  /** @type {object[]} */
  const nacks = [];
  let receives = 0;
  const url = await serve(({ url = "" }, response, body) => {
    if (url.includes("/nack")) {
      nacks.push(JSON.parse(String(body)));
      ready.push("released");
    }
    if (!url.includes("/receive")) return response.writeHead(204).end();
    if (receives++ === 0) return setTimeout(() => response.end(jobs("late")), LATE_MS);
    const receipt = ready.shift();
    return receipt ? response.end(jobs(receipt)) : setTimeout(() => response.writeHead(204).end(), 500);
  });
  const client = new Client(url, { warn: () => {} });
  await client.ack(/** @type {never} */ ({ queue: "q", receipt: "earlier" })); // only a reused connection can be stale
  return { client, nacks };
}

const RELEASE = [{ reason: "", count: false, receipts: ["late"] }];

test("a worker moves on, and releases the late job before it has stopped", async (t) => {
  useVirtualTime(t);
  const { client, nacks } = await lateQueue(["next"]);
  const stop = new AbortController();
  /** @type {[string, boolean][]} */
  const started = [];
  const handle = (/** @type {import("skeinmq").Job} */ job) => {
    started.push([job.receipt, performance.now() <= 5000]);
    stop.abort();
  };
  await client.work("q", "t", handle, { signal: stop.signal });
  assert.deepEqual(started, [["next", true]]);
  assert.deepEqual(nacks, RELEASE);
});

test("the stop timeout ends the wait for a late job, which is still released", async (t) => {
  useVirtualTime(t);
  const { client, nacks } = await lateQueue(["next"]);
  const stop = new AbortController();
  await client.work("q", "t", () => stop.abort(), { signal: stop.signal, stopTimeoutMs: 1000 });
  assert.deepEqual(nacks, []);
  await new Promise((resolve) => setTimeout(resolve, LATE_MS));
  assert.deepEqual(nacks, RELEASE);
});

test("a manual receive does not take a late job for an empty queue", async (t) => {
  useVirtualTime(t);
  const { client, nacks } = await lateQueue();
  const [job] = await client.receive("q", "t");
  assert.equal(job?.receipt, "released");
  assert.deepEqual(nacks, RELEASE);
});
