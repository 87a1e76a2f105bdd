import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { testJob, testRecord } from "skeinmq";
import { check, client, utf8 } from "./support/cluster.js";

for (const make of [testJob, testRecord]) {
  test(`the value of a ${make.name} is JSON or throws`, () => {
    for (const text of ["cat.png", "", "1 2"]) {
      const record = make(utf8(text));
      assert.throws(() => record.value, /not JSON; read text/);
      for (const copy of [record, { ...record }, structuredClone(record), JSON.parse(JSON.stringify(record))]) {
        assert.equal(copy.text, text);
      }
      assert.ok(inspect(record).includes(`text: '${text}'`));
    }
  });

  test(`the text of a ${make.name} is UTF-8 or throws`, () => {
    const texts = [utf8("78e51061"), "a", null].map((value) => make(value).text);
    assert.deepEqual(texts, ["78e51061", '"a"', ""]);
    const binary = make(Uint8Array.of(255));
    assert.throws(() => binary.text, /from raw/);
    assert.throws(() => binary.value, /not JSON/);
    assert.doesNotThrow(() => [inspect(binary), JSON.stringify(binary), structuredClone(binary)]);
  });
}

check("a schedule with text", async (topic) => {
  const schedule = await client.putSchedule(topic, topic, utf8("sales"), { cron: "@yearly", key: "k" });
  assert.deepEqual([schedule.text, schedule.key], ["sales", "k"]);
  assert.throws(() => schedule.value, /read text/);
});

check("a transaction returns its job ids", async (topic) => {
  const later = `${topic}.later`;
  await client.declareQueue(later, later);
  await client.produce(topic, 0);
  const ack = await client.receive(topic, topic, { waitMs: 20_000 });
  const messages = Array.from({ length: 9 }, (_, n) => ({ topic: later, key: `${n}`, value: n }));
  const ids = await client.transact(messages, { ack });

  const stop = new AbortController();
  /** @param {import("skeinmq").GroupRecord} record */
  async function forward(record) {
    stop.abort();
    ids.push(...(await client.transact([{ topic: later, value: 9 }], { ack: record })));
  }
  await client.consume(`${topic}.group`, topic, forward, { signal: stop.signal });

  assert.equal(ids.length, 10);
  for (const [n, id] of ids.entries()) {
    const job = await client.getJob(later, String(id));
    assert.deepEqual([job.id, job.record?.value], [id, n]);
  }
});

// The type checker runs these: a caller or a fake may ignore the ids.
/** @type {() => Promise<void>} */
export const ignoresIds = () => client.transact([]);
/** @type {Pick<import("skeinmq").Client, "transact">} */
export const fake = { transact: async () => {} };
