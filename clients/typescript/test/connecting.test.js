// Slow name lookups and handshakes, in virtual time. They need no broker and no name server.

import assert from "node:assert/strict";
import dns from "node:dns";
import https from "node:https";
import { test } from "node:test";
import { Client } from "skeinmq";
import { useVirtualTime } from "./support/clock.js";
import { makeCertificate, serveBehindRelay } from "./support/relay.js";
import { serve } from "./support/servers.js";

const STORED = '[{"partition":0,"offset":0}]';
const { cert, key } = makeCertificate();
https.globalAgent.options.ca = cert;

// The first fetch compiles its parser in another thread, in real time.
await fetch(await serve((_, response) => response.end()));

/**
 * Starts virtual time, in which every lookup takes lookupMs. Clients begin with their first URL.
 * @param {import("node:test").TestContext} t
 * @param {number} lookupMs
 */
function setUp(t, lookupMs) {
  useVirtualTime(t);
  t.mock.method(Math, "random", () => 0);
  /** @type {import("node:net").LookupFunction} */
  const lookup = (name, _options, done) => {
    const ms = name === "127.0.0.1" ? 0 : lookupMs; // a server looks up the address that it listens on
    setTimeout(() => done(null, [{ address: "127.0.0.1", family: 4 }]), ms);
  };
  t.mock.method(dns, "lookup", lookup);
  t.after(() => https.globalAgent.destroy()); // a probe that is under way would outlive virtual time
}

/** Returns the URL of a broker that takes responseMs for a write. */
async function plainBroker(responseMs = 0) {
  const url = await serve(({ method }, response) => {
    setTimeout(() => response.end(STORED), method === "POST" ? responseMs : 0);
  });
  return url.replace("127.0.0.1", "broker.test");
}

async function secureBroker(handshakeMs = 0) {
  const relay = await serveBehindRelay({ cert, key }, (_, response) => response.end(STORED), handshakeMs);
  return `https://broker.test:${relay.port}`;
}

/** ms is when the write must be stored. */
const cases = [
  { name: "slow lookups", lookupMs: 5000, broker: () => plainBroker(), ms: 5500 },
  { name: "slow lookups and TLS", lookupMs: 5000, broker: () => secureBroker(), ms: 5500 },
  { name: "slow lookups and a slow broker", lookupMs: 5000, broker: () => plainBroker(8000), ms: 13_500 },
  { name: "slow lookups through fetch", lookupMs: 5000, broker: () => plainBroker(), fetch, ms: 20_000 },
  { name: "slow handshakes", lookupMs: 0, broker: () => secureBroker(5000), ms: 15_000 },
];

for (const { name, lookupMs, broker, fetch, ms } of cases) {
  for (const length of [1, 3]) {
    test(`a write is stored with ${name}, and ${length} URLs`, async (t) => {
      setUp(t, lookupMs);
      const urls = await Promise.all(Array.from({ length }, broker));
      await new Client(urls, { fetch }).produce("t", 1);
      assert.ok(performance.now() <= ms, `it took ${performance.now()} ms`);
    });
  }
}

test("a broker that is frozen in its handshake is left", async (t) => {
  setUp(t, 0);
  await new Client([await secureBroker(Infinity), await secureBroker()]).produce("t", 1);
  assert.ok(performance.now() <= 5000, `it took ${performance.now()} ms`);
});

for (const [step, lookupMs] of Object.entries({ "name lookup": Infinity, "TLS handshake": 5000 })) {
  test(`a ${step} that never ends is named at the timeout, and writes nothing`, async (t) => {
    setUp(t, lookupMs);
    const client = new Client(await secureBroker(Infinity), { timeoutMs: 8000 });
    await assert.rejects(client.produce("t", 1), { name: "NotWritten", message: new RegExp(`no ${step} within`) });
    assert.ok(performance.now() <= 8500, `it took ${performance.now()} ms`);
  });
}
