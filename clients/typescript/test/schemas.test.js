import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, testRecord } from "skeinmq";
import { check, client, take, token, urls, utf8 } from "./support/cluster.js";
import { join } from "./support/members.js";

const ORDER = { type: "record", name: "Order", fields: [{ name: "id", type: "long" }] };

/** Registers an Avro schema, and returns its id. */
async function register(/** @type {string} */ subject, /** @type {object} */ schema) {
  const response = await fetch(`${urls[0]}/registry/subjects/${subject}/versions`, {
    method: "POST",
    headers: { Authorization: `Bearer ${token}`, "Content-Type": "application/json" },
    body: JSON.stringify({ schema: JSON.stringify(schema) }),
  });
  const text = await response.text();
  assert.ok(response.ok, text);
  return Number(JSON.parse(text).id);
}

/**
 * Returns the first records of a topic with one partition, once for each way to read them.
 * @param {string} topic
 * @param {number} count
 */
async function readEveryWay(topic, count) {
  const decode = true;
  /** @type {import("skeinmq").Job[]} */
  const jobs = [];
  const stop = new AbortController();
  await client.work(topic, topic, (job) => jobs.push(job) === count && stop.abort(), { decode, signal: stop.signal });
  return [
    jobs,
    await take(client.follow(topic, 0, { decode }), count),
    await take(client.stream(topic, { from: "earliest", decode }), count),
    await take(client.records(`${topic}.group`, topic, { decode }), count),
  ];
}

check("records are encoded and decoded by their schemas", async (topic) => {
  const id = await register(`${topic}-value`, ORDER);
  await register(`${topic}-key`, ORDER);
  const big = { id: 2n ** 60n };
  // Concurrent calls would share a request, which has no schema.
  await Promise.all([7, 700].map((n) => client.produce(topic, { id: n }, { schema: "latest", key: "k" })));
  await client.produceBatch(topic, [{ value: big, key: big }], { schema: id, keySchema: "latest" });
  await client.transact([{ topic, value: { id: 8 } }], { schema: `${topic}:latest` });
  const violation = { name: "NotWritten", status: 400, reason: "schema-violation" };
  await assert.rejects(client.produce(topic, { id: "seven" }, { schema: "latest" }), violation);
  await assert.rejects(client.transact([{ topic, value: {} }], { schema: "latest" }), violation);
  await assert.rejects(client.produce(topic, { id: 1 }, { schema: "" }), /schema must be/);
  await assert.rejects(client.produce(topic, utf8("{}"), { schema: id }), /not bytes/);

  const [encoded] = await take(client.follow(topic, 0), 1);
  assert.deepEqual(encoded.raw, new Uint8Array([0, 0, 0, 0, id, 14]));
  for (const records of await readEveryWay(topic, 4)) {
    const values = records.map(({ value }) => value);
    assert.deepEqual(values, [{ id: 7 }, { id: 700 }, big, { id: 8 }]);
    assert.ok(records.every(({ schemaId }) => schemaId === id));
    assert.deepEqual([records[2].key, records[2].keySchemaId], [`{"id":${big.id}}`, id]);
  }
});

check("raw has every digit of a decimal", async (topic) => {
  const digits = "1.234567890123456789";
  const decimal = { type: "bytes", logicalType: "decimal", precision: 38, scale: 18 };
  const schema = await register(`${topic}-value`, { ...ORDER, fields: [{ name: "value", type: decimal }] });
  const keySchema = await register(`${topic}-key`, decimal);
  await client.produce(topic, { value: digits }, { key: digits, schema, keySchema });
  for (const [{ key, raw, value }] of await readEveryWay(topic, 1)) {
    assert.deepEqual([key, raw, value], [digits, utf8(`{"value":${digits}}`), { value: Number(digits) }]);
  }
});

/** Returns the records that a client decodes from a response. */
async function decodePage(/** @type {string} */ body) {
  const fake = new Client("http://127.0.0.1:1", { fetch: async () => new Response(body) });
  return (await fake.read("orders", 0, { offset: 0, decode: true })).records;
}

const PAGE = { next: 3, highWatermark: 3, damaged: [] };
const ITEM = { offset: 0, timestamp: 1, key: 7, keySchemaId: 1, headers: [] };

test("the layout of a response does not matter", async () => {
  const records = [{ $base64: "/w==" }, null, 1.5].map((value) => ({ ...ITEM, value }));
  const compact = JSON.stringify({ ...PAGE, records });
  for (const body of [compact, compact.replaceAll(":", " : "), JSON.stringify({ ...PAGE, records }, null, 1)]) {
    const found = (await decodePage(body)).flatMap(({ key, raw }) => [key, raw]);
    assert.deepEqual(found, ["7", new Uint8Array([255]), "7", null, "7", utf8("1.5")]);
  }
});

test("a key has one text, unless that would round it", async () => {
  const texts = {
    '{"id": "Zo\\u00eb\\u0008"}': '{"id":"Zoë\\b"}',
    "[19.90,1E2,0.0,12345678901234567890]": "[19.9,100,0,12345678901234567890]",
    '["1.234567890123456789", 1.500000000000000000]': '["1.234567890123456789",1.5]',
    "[-1.234567890123456789]": "[-1.234567890123456789]",
    "1e999": "1e999",
  };
  const page = JSON.stringify({ ...PAGE, records: [{ ...ITEM, key: "KEY", value: 1 }] });
  for (const [source, expected] of Object.entries(texts)) {
    const [record] = await decodePage(page.replace('"KEY"', source));
    assert.equal(record.key, expected);
  }
});

test("a large decimal is a number, because a bigint would claim exact digits", async () => {
  const page = JSON.stringify({ ...PAGE, records: [{ ...ITEM, schemaId: 1, value: "VALUE" }] });
  const [record] = await decodePage(page.replace('"VALUE"', "[12345678901234567890.10,12345678901234567890]"));
  assert.deepEqual(record.value, [Number("12345678901234567890.10"), 12345678901234567890n]);
});

/** A copy has value only if that is JSON. */
function contentOf(/** @type {import("skeinmq").SkeinRecord} */ record) {
  return [{ ...record }.value, record.raw];
}

check("decoding leaves other records as they are", async (topic) => {
  const id = await register(`${topic}-value`, ORDER);
  const truncated = new Uint8Array([0, 0, 0, 0, id]);
  const deep = utf8("[".repeat(9000) + "1152921504606846977" + "]".repeat(9000));
  const unusual = String.raw` {"key": 1.10, "2": "\u00e9\\", "1": "\"value\":}"} `;
  const texts = ["null", "1e999", "plain", "", "1E2", "-0", unusual].map(utf8);
  const values = [truncated, deep, ...texts, null, "text", { $base64: "AA==" }, { $text: "a" }, new Uint8Array([255])];
  await client.produceBatch(
    topic,
    values.map((value) => ({ value })),
  );
  const exact = await take(client.follow(topic, 0), values.length);
  for (const [undecodable, nested, ...others] of await readEveryWay(topic, values.length)) {
    assert.deepEqual(undecodable.raw, truncated);
    assert.throws(() => undecodable.value, /cannot be decoded/);
    assert.ok(undecodable.decodeError);
    assert.deepEqual(nested.raw, deep);
    assert.deepEqual(others.map(contentOf), exact.slice(2).map(contentOf));
  }
});

check("a record has its timestamp and the bytes of its key", async (topic) => {
  const key = new Uint8Array([0, 0, 0, 7]); // which is also UTF-8
  const time = Date.now() - 60_000;
  await client.produce(topic, 0, { key, timestamp: new Date(time) });
  await client.produceBatch(topic, [{ value: 1, timestamp: time + 1 }]);
  await client.transact([{ topic, value: 2, key: new Uint8Array([255]), timestamp: time + 2 }]);
  await assert.rejects(client.produce(topic, 3, { timestamp: 1.5 }), /timestamp must be/);
  const member = join(topic);
  await member.stopAfter(3);
  for (const records of [member.done, await take(client.follow(topic, 0), 3)]) {
    const fields = records.map(({ timestamp, rawKey }) => [timestamp - time, rawKey && [...rawKey]]);
    assert.deepEqual(fields, [
      [0, [...key]],
      [1, null],
      [2, [255]],
    ]);
    assert.ok(!JSON.stringify(records).includes("rawKey"));
  }
});

test("a test record is like a consumed one", async () => {
  const topic = "ts.test-record";
  await client.createTopic(topic, { partitions: 1 });
  const options = { key: "k", headers: { a: "1" }, timestamp: Date.now() };
  await client.produce(topic, { at: new Date(0) }, options);
  const [consumed] = await take(client.records(topic, topic), 1);
  const record = testRecord({ at: new Date(0) }, { ...options, topic, group: topic });
  assert.deepEqual(record, consumed);
  assert.deepEqual(record.raw, consumed.raw);
  await assert.rejects(client.transact([], { ack: record }), /testRecord/);
});
