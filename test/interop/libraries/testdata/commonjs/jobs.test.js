// Runs in Jest with its default configuration.

const { Client, testJob } = require("skeinmq");

const { expect, test } = /** @type {any} */ (globalThis);
const { SKEIN_URL, QUEUE = "" } = process.env;

test("a test job is like a real one", async () => {
  const client = new Client(SKEIN_URL, { warn: () => {} });
  const value = { at: new Date(0) };
  const options = { key: "ann", headers: { type: "png" } };
  await Promise.all([client.produce(QUEUE, value, options), client.produce(QUEUE, value, options)]);

  const stop = new AbortController();
  await client.work(QUEUE, QUEUE, (job) => stop.abort(job), { signal: stop.signal });
  const real = { ...stop.signal.reason, receipt: "test", timestamp: 0 };
  expect(testJob(value, { ...options, topic: QUEUE, queue: QUEUE })).toEqual(real);
}, 60_000);
