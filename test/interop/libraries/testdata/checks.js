// Tests of the TypeScript package against a secured cluster. See testSecured for the environment.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mock, test } from "node:test";
import { runInNewContext } from "node:vm";
import { Client, DeadLetter, LeaseLost, NotWritten, OutcomeUnknown, RetryLater } from "skeinmq";

const { SKEIN_URL = "", FAULTY_URL, CLOSED_URL = "" } = process.env;
const urls = SKEIN_URL.split(",");
const login = new Client(urls, { auth: { user: "app", password: "pässword" } });
const token = await login.createToken(3600_000);
const connect = (/** @type {string | string[]} */ url, timeoutMs = 30_000) =>
  new Client(url, { token: async () => `${token}\n`, timeoutMs, warn: () => {} });
const client = connect(urls);
const faulty = (/** @type {string} */ script, timeoutMs = 30_000) => connect([`${FAULTY_URL}/ts/${script}`], timeoutMs);
const utf8 = (/** @type {string} */ text) => new TextEncoder().encode(text);

/**
 * Declares a test that gets a new topic with one partition.
 * @param {string} name
 * @param {(topic: string) => Promise<void>} body
 */
function check(name, body) {
  const topic = `ts.${name.replaceAll(" ", "-")}`;
  test(name, () => client.createTopic(topic, { partitions: 1 }).then(() => body(topic)));
}

/**
 * @template T
 * @param {AsyncIterable<T>} records
 * @param {number} count
 */
async function take(records, count) {
  const taken = [];
  for await (const record of records) if (taken.push(record) === count) break;
  return taken;
}

/** Returns the values of a partition, which has at least count. */
async function stored(/** @type {string} */ topic, /** @type {number} */ count) {
  const first = await take(client.follow(topic, 0), count);
  return [...first, ...(await client.read(topic, 0, { offset: count })).records].map((record) => record.value);
}

/**
 * Runs a worker for a number of deliveries.
 * @param {string} topic
 * @param {number} deliveries
 * @param {import("skeinmq").Handler<unknown>} handler
 */
function work(topic, deliveries, handler, leaseMs = 30_000) {
  const stop = new AbortController();
  /** @type {typeof handler} */
  const counted = (job, leaseLost) => {
    if (--deliveries === 0) stop.abort();
    return handler(job, leaseLost);
  };
  return client.work(topic, topic, counted, { leaseMs, signal: stop.signal });
}

check("values are exact", async (topic) => {
  const large = {
    id: 2n ** 63n - 1n,
    low: -(2n ** 53n) - 1n,
    text: '\\" 9223372036854775807',
    n: 1e300,
    f: 0.1234567890123456,
  };
  const values = [large, "é\n", "7", null, new Uint8Array([255, 0]), { $base64: "AA==" }, [], 0];
  /** @type {[string, import("skeinmq").Data][]} */
  const headers = [
    ["a", "1"],
    ["a", new Uint8Array([254])],
    ["__proto__", null],
  ];
  const positions = await client.produceBatch(
    topic,
    values.map((value) => ({ value, key: new Uint8Array([255]), headers })),
  );
  assert.deepEqual(
    positions.map((p) => p.offset),
    values.map((_, i) => BigInt(i)),
  );
  for (const raw of [' {"n": 1.10}\n', "\ufeff1", ""]) await client.produce(topic, Buffer.from(raw));
  for (const broker of urls.map((url) => connect(url))) {
    for (const source of [broker.follow(topic, 0), broker.stream(topic, { from: "earliest" })]) {
      const records = await take(source, values.length + 3);
      assert.deepEqual(
        records.map((r) => r.value),
        [...values, { n: 1.1 }, "\ufeff1", ""],
      );
      assert.deepEqual(records[values.length].raw, utf8(' {"n": 1.10}\n'));
      assert.deepEqual([records[0].key, records[0].headerList], [new Uint8Array([255]), headers]);
    }
  }
});

check("buffers of any kind are bytes", async (topic) => {
  const foreign = runInNewContext("new Uint8Array([55]).buffer"); // as Node's own are inside Jest
  const shared = new Uint8Array(new SharedArrayBuffer(1)).fill(56).buffer;
  for (const value of [foreign, shared]) await client.produce(topic, value);
  assert.deepEqual(await stored(topic, 2), [7, 8]);
});

check("null is no idempotency key", async (topic) => {
  // @ts-expect-error: JavaScript callers can pass it
  for (const value of [1, 1]) await client.produce(topic, value, { idempotencyKey: null });
  await client.produce(topic, 2);
  assert.deepEqual(await stored(topic, 2), [1, 1, 2]);
});

check("retries store a record once", async (topic) => {
  await faulty("drop,504,429,gateway,pass").produce(topic, 1);
  await faulty("drop,pass").transact([{ topic, value: 2 }]);
  await connect([CLOSED_URL, CLOSED_URL, CLOSED_URL, urls[0]]).produce(topic, 3);
  assert.deepEqual(await stored(topic, 3), [1, 2, 3]);
});

check("outcomes stay apart", async (topic) => {
  for (const failing of [faulty("503", 2000), faulty("503,400"), connect(CLOSED_URL, 300)]) {
    await assert.rejects(failing.produce(topic, 0), NotWritten);
  }
  for (const [n, script] of ["drop,503,400", "gateway,401", "504,403"].entries()) {
    const error = await faulty(script)
      .produce(topic, n)
      .catch((/** @type {unknown} */ e) => e);
    assert.ok(error instanceof OutcomeUnknown, String(error));
    await client.produce(topic, n, { idempotencyKey: error.idempotencyKey });
  }
  assert.deepEqual(await stored(topic, 3), [0, 1, 2]);
});

check("errors name the cause", async (topic) => {
  await assert.rejects(client.produce("secret", 1), { name: "NotWritten", status: 403 });
  await assert.rejects(
    client.work("q", "secret", () => {}),
    { status: 403 },
  );
  await assert.rejects(take(client.stream("secret"), 1), { status: 403 });
  await assert.rejects(take(client.follow(topic, 0, { offset: 2n ** 62n + 1n }), 1), /416.*4611686018427387905/);
  for (const value of [undefined, NaN, new Map()]) await assert.rejects(client.produce(topic, value), TypeError);
  // @ts-expect-error: the option is delayMs
  await assert.rejects(client.produce(topic, 1, { delay: 5 }), /unknown option "delay"/);
  await assert.rejects(take(client.stream(topic, { key: undefined }), 1), TypeError);
  assert.throws(() => new Client("localhost:9250"), TypeError);
});

check("delays", async (topic) => {
  await client.produce(topic, "never", { deliverAt: new Date(Date.now() + 3600_000) });
  await client.produce(topic, "never", { delayMs: 3600_000 });
  await client.transact([{ topic, value: "never", delayMs: 3600_000 }]);
  await client.produce(topic, "soon", { delayMs: 200 });
  const jobs = await client.receive("ts/a ?", topic, { maxRecords: 10, waitMs: 30_000 });
  assert.deepEqual(
    jobs.map((job) => job.value),
    ["soon"],
  );
  assert.deepEqual([...(await client.extend(jobs, 60_000)), ...(await client.ack(jobs))], []);
});

check("handler results", async (topic) => {
  const values = ["ok", "error", "later", "dead", "swallowed", "nacked"];
  await client.produceBatch(
    topic,
    values.map((value) => ({ value })),
  );
  /** @type {unknown[]} */
  const seen = [];
  await work(topic, 10, async (job) => {
    seen.push(job.value);
    if (job.deliveries > 1) return;
    if (job.value === "error") throw new Error("é\n".repeat(2000));
    if (job.value === "later") throw new RetryLater(100);
    if (job.value === "nacked") await client.nack(job, { delayMs: 500 });
    if (job.value === "dead") throw new DeadLetter("corrupt");
    if (job.value === "swallowed") await client.transact([{ topic: "secret", value: 1 }], { ack: job }).catch(() => {});
  });
  assert.deepEqual(seen.sort(), [...values, "error", "later", "swallowed", "nacked"].sort());
  assert.deepEqual(await client.receive(topic, topic), []);
  await work(`dlq.${topic}`, 1, (letter) => seen.unshift(letter.value, letter.headers["skein-dlq-reason"]));
  assert.deepEqual(seen.slice(0, 2), ["dead", "corrupt"]);
});

check("lost lease", async (topic) => {
  await client.produce(topic, 1);
  /** @type {unknown[]} */
  const outcomes = [];
  await work(
    topic,
    1,
    async (job, leaseLost) => {
      await connect(urls).nack(job, { delayMs: 0 }); // unknown to the worker
      const again = await client.receive(topic, topic, { waitMs: 30_000 });
      if (!leaseLost.aborted) await once(leaseLost, "abort");
      outcomes.push(
        await client.transact([{ topic, value: 1 }], { ack: job }).catch((error) => error instanceof LeaseLost),
      );
      outcomes.push((await client.ack([job, ...again])).map((lost) => lost.deliveries));
    },
    2000,
  );
  assert.deepEqual(outcomes, [true, [1]]);
});

test("every broker filters the partitions of every leader", async () => {
  const topic = "ts.filters";
  await client.createTopic(topic, { partitions: 6 });
  for (const run of urls) {
    // Live records come from their leaders, so the stream must be open first.
    const records = connect(run).stream(topic, { from: "earliest", key: "ann", headers: { run } });
    const opened = records.next();
    await client.produce(topic, "first", { key: "ann", headers: { run } });
    await opened;
    for (let partition = 0; partition < 6; partition++) {
      const messages = [{ key: "bob", headers: { run } }, { key: "ann" }, { key: "ann", headers: { run } }];
      await client.produceBatch(
        topic,
        messages.map((m, value) => ({ ...m, value })),
        { partition },
      );
    }
    assert.deepEqual(
      (await take(records, 6)).map((record) => record.value),
      [2, 2, 2, 2, 2, 2],
    );
  }
});

check("results can be logged as JSON", async (topic) => {
  const value = { id: 2n ** 63n - 1n };
  assert.equal(JSON.stringify(await client.produce(topic, value)), `{"topic":"${topic}","partition":0,"offset":0}`);
  const [job] = await client.receive(topic, topic, { waitMs: 30_000 });
  assert.equal(JSON.parse(JSON.stringify(job)).value.id, String(value.id));
  await client.produce(topic, job); // stays exact
  assert.deepEqual(Object((await stored(topic, 2))[1]).value, value);
  assert.equal(JSON.parse(JSON.stringify(await client.read(topic, 0))).next, 2);
});

check("reasons", async (topic) => {
  const queue = `${topic}.new`;
  await client.declareQueue(queue, queue, { leaseMs: 60_000 });
  await client.declareQueue(queue, queue, { maxDeliveries: 1, deadLetterTopic: topic });
  await assert.rejects(client.declareQueue(queue, queue, { ordering: "key" }), { status: 409 });
  /** @type {Record<string, () => unknown>} */
  const failures = {
    '{"code":42}': () => ({ code: 42 }),
    "fetch failed; caused by Error: refused": () => new TypeError("fetch failed", { cause: new Error("refused") }),
    "at most 7 days": () => new RetryLater(8 * 24 * 3600_000),
    "threw RetryLater": () => new RetryLater(1),
  };
  await Promise.all(Object.keys(failures).map((reason) => client.produce(queue, reason)));
  await work(queue, 4, (job) => Promise.reject(failures[String(job.value)]()));
  for (const { value, headers } of await take(client.follow(topic, 0), 4)) {
    const reason = String(headers["skein-dlq-reason"]);
    assert.ok(reason.includes(String(value)), reason);
  }
});

check("shared calls keep their outcomes", async (topic) => {
  const keys = [" é ", "b"];
  const lossy = faulty("drop,400");
  const produce = (/** @type {Client} */ via, /** @type {string} */ idempotencyKey) =>
    via.produce(topic, 1, { idempotencyKey, delayMs: 1 });
  await Promise.all(keys.map((key) => assert.rejects(produce(lossy, key), OutcomeUnknown)));
  for (const key of keys) await produce(client, key);

  const old = faulty("404,pass"); // as a broker without the route responds
  await Promise.all([old.produce(topic, 2), old.produce(topic, 2)]);

  const tokens = [token, "wrong"];
  const users = new Client(urls, { token: () => tokens.shift() ?? token });
  await Promise.all([users.produce(topic, 3), assert.rejects(users.produce(topic, 4), { status: 401 })]);
  assert.deepEqual(await stored(topic, 5), [1, 1, 2, 2, 3]);
});

test("later calls do not evict the key of an unresolved one", async () => {
  let sent = 0;
  let release = () => {};
  const stalling = new Client(CLOSED_URL, {
    fetch: async (_, { body }) => {
      const outcomes = JSON.parse(String(body)).map(() => ({ status: 200, partition: 0, offset: sent++ }));
      if (outcomes[0].offset === 0) await new Promise((resolve) => (release = () => resolve(0)));
      return Response.json(outcomes);
    },
  });
  const calls = Array.from({ length: 6000 }, () => stalling.produce("t", 1));
  await calls[4999];
  assert.equal(sent, 5000);
  release();
  await Promise.all(calls);
});

test("a stalled write fails no other", async () => {
  const stalling = new Client(CLOSED_URL, {
    timeoutMs: 2000,
    warn: () => {},
    fetch: async (url, { body }) => {
      if (String(body).includes("stalled")) return new Response("upstream timed out", { status: 504 });
      const writes = url.includes("/writes") ? JSON.parse(String(body)) : [body];
      return Response.json(writes.map(() => ({ status: 200, partition: 0, offset: 0 })));
    },
  });
  const [stalled, ...healthy] = ["stalled", "a", "b"].map((value) => stalling.produce("t", value));
  await Promise.all([assert.rejects(stalled, OutcomeUnknown), ...healthy]);
});

check("an unavailable broker is left", async (topic) => {
  const random = mock.method(Math, "random", () => 0);
  const moving = connect([`${FAULTY_URL}/ts/503`, urls[0]]);
  random.mock.restore();
  assert.equal((await moving.produce(topic, 1)).offset, 0n);
});

check("a slow response is not a silent one", async (topic) => {
  await client.produce(topic, "x".repeat(10_000));
  const slow = [undefined, fetch].map(
    (fetch) => new Client(`${FAULTY_URL}/trickle`, { token, timeoutMs: 1000, fetch }),
  );
  for (const page of await Promise.all(slow.map((one) => one.read(topic, 0, { waitMs: 1500 })))) {
    assert.equal(page.records.length, 1);
  }
});

check("many receipts pass a proxy", async (topic) => {
  const proxied = faulty("pass");
  await proxied.produceBatch(topic, Array(200).fill({ value: 1 }));
  const jobs = await proxied.receive(topic, topic, { maxRecords: 200, waitMs: 30_000 });
  assert.equal(jobs.length, 200);
  await proxied.transact([{ topic, value: 2 }], { ack: jobs });
});

await import("./checks_fetch.js");
