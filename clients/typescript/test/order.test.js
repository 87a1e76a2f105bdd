import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";
import { check, client, CLOSED_URL, faulty, stored, token, urls, utf8 } from "./support/cluster.js";
import { forward, reject, serve } from "./support/servers.js";

const STORED = '[{"status":200,"partition":0,"offset":0}]';
let tokens = 0;

const clients = {
  "shared requests": client,
  retries: faulty("503,drop,pass,429,gateway,pass,504,pass"),
  "a rejected shared request": faulty("400,pass"),
  "a custom fetch": new Client(urls, { token, fetch }),
  "tokens that arrive in reverse": new Client(urls, { token: () => sleep(Math.max(90 - tokens++, 0), token) }),
};

for (const [name, via] of Object.entries(clients)) {
  check(`a key keeps its order with ${name}`, async (topic) => {
    const numbers = Array.from({ length: 90 }, (_, n) => n);
    const calls = numbers.map((n) => {
      const key = `é${n % 3}`;
      if (n % 20 === 17)
        return via.produceBatch(topic, [
          { key: "é0", value: null },
          { key, value: n },
        ]);
      const headers = { padding: "x".repeat(n % 20 === 19 ? 40_000 : 1) };
      return via.produce(topic, n, { key: n % 2 ? key : utf8(key), headers });
    });
    await Promise.all(calls);
    const values = await stored(topic, 94);
    for (const key of [0, 1, 2]) {
      const ofKey = (/** @type {unknown} */ n) => n !== null && Number(n) % 3 === key;
      assert.deepEqual(values.filter(ofKey), numbers.filter(ofKey));
    }
  });
}

/**
 * Returns a client behind a proxy, and the proxy's requests.
 * @param {(url: string, body: Buffer) => number | false} rejects returns a status, or false to forward
 */
async function proxied(rejects) {
  /** @type {string[]} */
  const requests = [];
  const url = await serve(async (request, response, body) => {
    const status = rejects(String(request.url), body);
    if (status) return reject(response, status);
    requests.push(String(request.url));
    const reply = await forward(`${urls[0]}${request.url}`, request, body);
    response.writeHead(reply.status, reply.headers).end(reply.body);
  });
  return { via: new Client(url, { token }), requests };
}

const NUMBERS = Array.from({ length: 120 }, (_, n) => n);

check("batches with overlapping keys share requests", async (topic) => {
  const { via, requests } = await proxied(() => false);
  const keysOf = (/** @type {number} */ n) => [`a${n % 7}`, `b${n % 5}`, `c${Math.floor(n / 2)}`];
  const batches = NUMBERS.map((n) => keysOf(n).map((key) => ({ key, value: n })));
  const results = await Promise.all(batches.map((batch) => via.produceBatch(topic, batch)));
  const values = await stored(topic, 360);
  const latest = new Map();
  for (const n of NUMBERS) {
    for (const [i, key] of keysOf(n).entries()) {
      const { offset } = results[n][i];
      assert.equal(values[Number(offset)], n);
      assert.ok(offset > (latest.get(key) ?? -1n));
      latest.set(key, offset);
    }
  }
  assert.ok(requests.length < 20, `${requests.length} requests`);
});

check("large records share requests up to the limit of a proxy", async (topic) => {
  const { via, requests } = await proxied((_, body) => body.length > 1 << 20 && 413);
  const headers = { padding: "x".repeat(40_000) };
  const results = await Promise.all(NUMBERS.map((n) => via.produce(topic, n, { key: "a", headers })));
  const offsets = results.map(({ offset }) => Number(offset));
  assert.deepEqual(offsets, NUMBERS);
  assert.ok(requests.length < 60, `${requests.length} requests`);
});

test("a call that is retried blocks only its key, until it fails for good", async () => {
  let status = 503;
  /** @type {string[]} */
  const keys = [];
  const url = await serve((_, response, body) => {
    if (body.includes("stuck")) return reject(response, status);
    keys.push(JSON.parse(String(body))[0].key);
    response.end(STORED);
  });
  const lone = new Client(url, { shareRequests: false });
  const stuck = lone.produce("t", "stuck", { key: "a" });
  const behind = lone.produce("t", 1, { key: "a" });
  await lone.produce("t", 2, { key: "b" });
  status = 400;
  await assert.rejects(stuck, { name: "NotWritten", status });
  await behind;
  assert.deepEqual(keys, ["b", "a"]);
});

test("a burst for one key may take longer than the timeout", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const slow = new Client(CLOSED_URL, {
    fetch: async () => {
      now += 1000;
      return new Response(STORED);
    },
  });
  await Promise.all(Array.from({ length: 100 }, () => slow.produce("t", 1, { key: "a" })));
  assert.equal(now, 100_000);
});

test("calls outlast the timeout in their line after a shared request was rejected", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const rejected = new Client(CLOSED_URL, {
    shareRequests: true,
    fetch: async (url) => {
      now += 1000;
      return url.includes("ordered=") ? new Response("", { status: 400 }) : new Response(STORED);
    },
  });
  await Promise.all(Array.from({ length: 100 }, () => rejected.produce("t", 1, { key: "a" })));
});
