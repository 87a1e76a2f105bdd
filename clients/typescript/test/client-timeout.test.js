// Tests that a large request tells the broker when it will be given up. They need no broker.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "skeinmq";

test("a large request announces its timeout, except in a browser", async (t) => {
  /** @type {(string | null)[]} */
  const announced = [];
  const client = new Client("http://127.0.0.1:1", {
    timeoutMs: 300_000,
    fetch: async (_, init) => {
      announced.push(new Headers(init.headers).get("Client-Timeout"));
      return new Response('[{"partition":0,"offset":0}]');
    },
  });
  await client.produce("orders", "x".repeat(5000));
  await client.produce("orders", "x");
  Object.assign(globalThis, { origin: "https://shop.example" });
  t.after(() => Reflect.deleteProperty(globalThis, "origin"));
  await client.produce("orders", "x".repeat(5000));
  assert.deepEqual(announced, ["4500", null, null]);
});
