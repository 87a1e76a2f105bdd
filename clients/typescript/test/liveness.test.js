// Dead connections, dead brokers and slow ones, in virtual time.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { Client, NotWritten, OutcomeUnknown } from "skeinmq";
import { useVirtualTime } from "./support/clock.js";
import { reject, serve } from "./support/servers.js";

const STORED = '[{"partition":0,"offset":0}]';
const POSITION = "event: position\ndata: {}\nid: 5\n\n";
const RECORD = '{"topic":"t","partition":0,"offset":0,"timestamp":0,"key":null,"headers":[],"value":"7","text":true}';

/**
 * Returns a client that starts with the first URL.
 * @param {string[]} urls
 * @param {import("skeinmq").ClientOptions} [options]
 */
function inOrder(urls, options) {
  const random = mock.method(Math, "random", () => 0);
  const client = new Client(urls, options);
  random.mock.restore();
  return client;
}

/**
 * Declares a test that must end within a virtual time.
 * @param {number} ms
 * @param {string} name
 * @param {() => Promise<void>} body
 */
function within(ms, name, body) {
  test(name, async (t) => {
    useVirtualTime(t);
    await body();
    assert.ok(performance.now() <= ms, `it took ${performance.now()} ms`);
  });
}

// The first fetch compiles its parser in another thread, in real time.
await fetch(await serve((_, response) => response.end()));

within(2200, "rejections until the timeout write nothing", async () => {
  let attempts = 0;
  const url = await serve((_, response) => {
    attempts++;
    reject(response, 503);
  });
  await assert.rejects(new Client(url, { timeoutMs: 2000 }).produce("t", 0), NotWritten);
  assert.ok(attempts > 1);
});

within(5000, "one dead connection discards the idle ones", async () => {
  const used = new Set();
  let dropped = 0;
  const url = await serve(({ socket }, response) => {
    if (used.has(socket)) return dropped++;
    used.add(socket);
    response.writeHead(200, { "Keep-Alive": "timeout=60" }).end(STORED);
  });
  const client = new Client(url);
  await Promise.all([..."abcdef"].map((topic) => client.produce(topic, 1)));
  await client.produce("a", 1);
  assert.equal(dropped, 1);
});

within(5000, "the outcome of an abandoned request stays unknown", async () => {
  let requests = 0;
  const url = await serve((_, response) => {
    requests++;
    if (requests === 1) response.end(STORED);
    if (requests > 2) reject(response, 400);
  });
  const client = new Client(url);
  await client.produce("t", 1);
  await Promise.all([2, 3].map((value) => assert.rejects(client.produce("t", value), OutcomeUnknown)));
});

for (const [name, ownFetch] of Object.entries({ sockets: undefined, fetch })) {
  within(5000, `a silent broker is left, with ${name}`, async () => {
    const urls = [await serve(() => {}), await serve((_, response) => response.end(STORED))];
    const { offset } = await inOrder(urls, { fetch: ownFetch }).produce("t", 1);
    assert.equal(offset, 0n);
  });
}

within(15_000, "a slow broker is awaited", async () => {
  let writes = 0;
  const slow = await serve(async ({ url }, response) => {
    if (url === "/healthz/live") return response.writeHead(404).end();
    writes++;
    setTimeout(() => response.end(STORED), 7000);
  });
  const client = inOrder([slow, await serve((_, response) => reject(response, 400))]);
  await client.produce("t", 1);
  await client.produce("t", 2);
  assert.equal(writes, 2);
});

within(5000, "a silent stream resumes at the next broker", async () => {
  /** @type {(string | null)[]} */
  const resumedAt = [];
  const broker = (/** @type {string} */ events) =>
    serve(({ url }, response) => {
      resumedAt.push(new URLSearchParams(url).get("lastEventId"));
      response.writeHead(200, { "Content-Type": "text/event-stream" }).write(events);
    });
  const warn = mock.fn();
  const urls = [await broker(POSITION), await broker(`data: ${RECORD}\n\n`)];
  const records = inOrder(urls, { warn }).stream("t");
  const { value: record } = await records.next();
  await records.return(undefined);
  assert.equal(record.value, 7);
  assert.deepEqual(resumedAt, [null, "5"]);
  assert.equal(warn.mock.callCount(), 0);
});

within(3000, "a stream outlasts a proxy that has no route to a broker", async () => {
  const statuses = [404, 403, 200];
  let requests = 0;
  const url = await serve((_, response) => {
    const status = ++requests === 1 ? undefined : statuses.shift();
    if (status) return response.writeHead(status, { "Content-Type": "text/html" }).end("<h1>Back soon</h1>");
    response.writeHead(200, { "Content-Type": "text/event-stream" });
    response.end(requests === 1 ? POSITION : `data: ${RECORD}\n\n`);
  });
  const records = new Client(url).stream("t");
  const { value: record } = await records.next();
  await records.return(undefined);
  assert.equal(record.value, 7);
});

within(5000, "a stream continues with the first record of a topic that was created again", async () => {
  /** @type {(string | null)[][]} */
  const starts = [];
  const url = await serve((request, response) => {
    const query = new URLSearchParams(request.url);
    starts.push([query.get("from"), query.get("lastEventId")]);
    if (query.has("lastEventId")) {
      const [status, reason] = starts.length === 2 ? [404, "unknown-topic"] : [400, "topic-changed"];
      response.writeHead(status, { "Content-Type": "application/problem+json", "Skein-Reason": reason });
      return response.end('{"detail":"no"}');
    }
    response.writeHead(200, { "Content-Type": "text/event-stream" });
    response.end(starts.length === 1 ? POSITION : `data: ${RECORD}\n\n`);
  });
  const warn = mock.fn();
  const records = new Client(url, { warn }).stream("t", { from: "15m" });
  const { value: record } = await records.next();
  await records.return(undefined);
  assert.equal(record.value, 7);
  assert.deepEqual(starts, [
    ["15m", null],
    ["15m", "5"],
    ["15m", "5"],
    ["earliest", null],
  ]);
  assert.equal(warn.mock.calls.filter((call) => /replaced/.test(call.arguments[0])).length, 1);
});

within(13_000, "a long line of large records leaves a dead connection", async () => {
  let requests = 0;
  const url = await serve((_, response, body) => {
    if (++requests === 2) return;
    const writes = /** @type {unknown[]} */ (JSON.parse(String(body)));
    response.end(JSON.stringify(writes.map(() => ({ status: 200, partition: 0, offset: 0 }))));
  });
  const client = new Client(url);
  await Promise.all(Array.from({ length: 40 }, () => client.produce("t", "x".repeat(40_000), { key: "a" })));
});
