import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";
import { check, client, CLOSED_URL, faulty, stored, token, urls, utf8 } from "./support/cluster.js";
import { reject, serve } from "./support/servers.js";

const STORED = '[{"status":200,"partition":0,"offset":0}]';
let tokens = 0;

const clients = {
  "shared requests": client,
  retries: faulty("503,drop,pass,429,gateway,pass,504,pass"),
  "an older broker": faulty("400,pass"),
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
