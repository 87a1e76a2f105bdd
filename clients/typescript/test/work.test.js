import assert from "node:assert/strict";
import { once } from "node:events";
import { DeadLetter, LeaseLost, RetryLater } from "skeinmq";
import { check, client, connect, faulty, take, urls, work } from "./support/cluster.js";
import { forward, serve } from "./support/servers.js";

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

check("reasons", async (topic) => {
  const queue = `${topic}.new`;
  await client.declareQueue(queue, queue, { leaseMs: 60_000 });
  await client.declareQueue(queue, queue, { maxDeliveries: 1, deadLetterTopic: topic });
  await assert.rejects(client.declareQueue(queue, queue, { delays: false }), { status: 409 });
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

check("many receipts pass a proxy", async (topic) => {
  const proxied = faulty("pass");
  await proxied.produceBatch(topic, Array(200).fill({ value: 1 }));
  const jobs = await proxied.receive(topic, topic, { maxRecords: 200, waitMs: 30_000 });
  assert.equal(jobs.length, 200);
  await proxied.transact([{ topic, value: 2 }], { ack: jobs });
});

check("acks that a receive leaves open are repeated", async (topic) => {
  await client.produceBatch(topic, [{ value: 1 }, { value: 2 }]);
  let dropped = 0;
  const proxy = await serve(async (request, response, body) => {
    if (request.headers.prefer === "respond-async") {
      dropped++;
      return response.writeHead(204, { "Preference-Applied": "respond-async" }).end();
    }
    const reply = await forward(urls[0] + request.url, request, body);
    response.writeHead(reply.status, reply.headers).end(reply.body);
  });
  const stop = new AbortController();
  await connect(proxy).work(topic, topic, (job) => job.value === 2 && stop.abort(), { signal: stop.signal });
  assert.equal(dropped, 1);
  assert.equal((await client.describeQueue(topic)).acked, 2);
});
