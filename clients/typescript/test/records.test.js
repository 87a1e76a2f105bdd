import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { Client, testJob } from "skeinmq";
import { check, client, connect, FAULTY_URL, stored, take, token, urls, utf8 } from "./support/cluster.js";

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
        records.slice(0, -2).map((r, i) => (values[i] instanceof Uint8Array ? r.raw : r.value)),
        [...values, { n: 1.1 }],
      );
      assert.deepEqual(
        records.slice(-2).map((r) => r.text),
        ["\ufeff1", ""],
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
  for (const login of [{ token }, { auth: { user: "app", password: "password" } }]) {
    assert.throws(() => new Client([...urls, FAULTY_URL], login), /every URL must start with https/);
  }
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
  const produced = await client.produce(topic, value);
  assert.equal(JSON.stringify(produced), `{"topic":"${topic}","partition":0,"offset":0,"id":"${produced.id}"}`);
  const [job] = await client.receive(topic, topic, { waitMs: 30_000 });
  assert.equal(JSON.parse(JSON.stringify(job)).value.id, String(value.id));
  await client.produce(topic, job); // stays exact
  assert.deepEqual(Object((await stored(topic, 2))[1]).value, value);
  const page = await client.read(topic, 0, { offset: 1 }); // from the start, a follower's page may end earlier
  assert.equal(JSON.parse(JSON.stringify(page)).next, 2);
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

test("the shortest large integer is exact at any position", () => {
  const large = 2n ** 53n + 1n;
  assert.equal(testJob(large).value, large);
  for (let length = 0; length < 40; length++) {
    const value = ["x".repeat(length), 123456789012345, large];
    assert.deepEqual(testJob(value).value, value);
  }
});
