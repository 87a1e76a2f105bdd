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
 * @param {number} level
 * @param {string[]} ready
 */
async function lateQueue(level, ready = []) {
  /** @type {object[]} */
  const nacks = [];
  let receives = 0;
  const url = await serve(({ url = "", method }, response, body) => {
    response.setHeader("Skein-Feature-Level", level);
    if (method === "GET") return response.end('{"topics":["t"],"lease":"30s"}');
    if (url.includes("/nack")) {
      nacks.push(JSON.parse(String(body)));
      ready.push("released");
    }
    if (!url.includes("/receive")) return response.writeHead(204).end();
    if (receives++ === 0) return setTimeout(() => response.end(jobs("late")), LATE_MS);
    const receipt = ready.shift();
    return receipt ? response.end(jobs(receipt)) : setTimeout(() => response.writeHead(204).end(), 500);
  });
  return { client: new Client(url, { warn: () => {} }), nacks };
}

const RELEASE = [{ reason: "", count: false, receipts: ["late"] }];

test("a worker moves on, and releases the late job before it has stopped", async (t) => {
  useVirtualTime(t);
  const { client, nacks } = await lateQueue(7, ["next"]);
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
  const { client, nacks } = await lateQueue(7, ["next"]);
  const stop = new AbortController();
  await client.work("q", "t", () => stop.abort(), { signal: stop.signal, stopTimeoutMs: 1000 });
  assert.deepEqual(nacks, []);
  await new Promise((resolve) => setTimeout(resolve, LATE_MS));
  assert.deepEqual(nacks, RELEASE);
});

test("below feature level 6, a worker waits for the late job", async (t) => {
  useVirtualTime(t);
  const { client, nacks } = await lateQueue(5, ["next"]);
  const stop = new AbortController();
  await client.work("q", "t", (job) => stop.abort(job.receipt), { signal: stop.signal });
  assert.equal(stop.signal.reason, "late");
  assert.deepEqual(nacks, []);
});

test("a manual receive does not take a late job for an empty queue", async (t) => {
  useVirtualTime(t);
  const { client, nacks } = await lateQueue(7);
  await client.ack(/** @type {never} */ ({ queue: "q", receipt: "earlier" })); // opens the connection
  const [job] = await client.receive("q", "t");
  assert.equal(job?.receipt, "released");
  assert.deepEqual(nacks, RELEASE);
});
