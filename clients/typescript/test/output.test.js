import assert from "node:assert/strict";
import { LeaseLost, NotWritten, OutcomeUnknown } from "skeinmq";
import { check, client, connect, urls, work } from "./support/cluster.js";
import { forward, serve } from "./support/servers.js";

check("attempts continue the output", async (topic) => {
  const answers = `${topic}.answers`;
  await client.createTopic(answers, { partitions: 1 });
  const { id } = await client.produce(topic, "question");
  const attempt = async () => {
    const [job] = await client.receive(topic, topic, { waitMs: 30_000 });
    return { job, output: await client.openOutput(answers, job) };
  };

  const first = await attempt();
  await first.output.write("one ");
  await client.nack(first.job, { delayMs: 0 });

  const second = await attempt();
  await first.output.write("stale ");
  await second.output.write("two ");
  await assert.rejects(first.output.commit(), LeaseLost);
  await client.cancelJob(topic, id, { force: true });
  await client.produce(answers, { end: "canceled" }, { key: id });
  await assert.rejects(client.openOutput(answers, second.job), LeaseLost);
  await second.output.write("late ");
  await assert.rejects(client.nack(second.job), LeaseLost);
  await client.retryJob(topic, id);

  const third = await attempt();
  assert.equal(third.output.text, "one two ");
  await third.output.write("three");
  await third.output.commit();

  const shown = [];
  for await (const { text, end } of client.watchOutput(answers, id)) shown.push([text, end]);
  assert.deepEqual(shown, [
    ["one ", undefined],
    ["one two ", undefined],
    ["one two ", "canceled"],
    ["one two ", undefined],
    ["one two three", undefined],
    ["one two three", "acked"],
  ]);
  assert.equal((await client.waitJob(topic, id)).state, "acked");
});

/** Returns a new topic for the output, and a running job. */
async function begin(/** @type {string} */ topic) {
  const answers = `${topic}.answers`;
  await client.createTopic(answers, { partitions: 1 });
  await client.produce(topic, "question");
  const [job] = await client.receive(topic, topic, { waitMs: 30_000 });
  return { answers, job };
}

/** Returns the texts that a page shows. */
async function watch(/** @type {string} */ answers, /** @type {string} */ id) {
  const texts = [];
  for await (const { text } of client.watchOutput(answers, id)) texts.push(text);
  return texts;
}

check("opening an output reads one partition until the job is canceled", async (topic) => {
  const answers = `${topic}.answers`;
  await client.createTopic(answers, { partitions: 4 });
  const { id } = await client.produce(topic, "question");
  const { partition } = await client.produce(answers, { end: "dead" }, { key: id });
  /** @type {string[] | undefined} */
  let partitions;
  const proxy = await serve(async (request, response, body) => {
    const url = new URL(urls[0] + request.url);
    if (!url.pathname.endsWith("/stream")) {
      const reply = await forward(url.href, request, body);
      return response.writeHead(reply.status, reply.headers).end(reply.body);
    }
    if (!partitions) await client.cancelJob(topic, id, { force: true });
    partitions = url.searchParams.getAll("partition");
    return response.writeHead(503).end();
  });

  let failure;
  await work(topic, 1, async (job) => {
    const leased = /** @type {import("skeinmq").LeasedJob} */ (job);
    failure = await connect(proxy)
      .openOutput(answers, leased)
      .catch((error) => error);
  });
  assert.ok(/** @type {unknown} */ (failure) instanceof LeaseLost);
  assert.deepEqual(partitions, [String(partition)]);
});

check("the output survives added partitions", async (topic) => {
  const { answers, job } = await begin(topic);
  const first = await client.openOutput(answers, job);
  for (const partitions of [2, 5, 24]) {
    await first.write(`${partitions} `);
    await client.declareTopic(answers, { partitions });
  }
  await first.write("end");
  const second = await client.openOutput(answers, job);
  assert.equal(second.text, "2 5 24 end");
  await second.commit();
  assert.equal((await watch(answers, job.id)).at(-1), "2 5 24 end");
});

check("an attempt after a result starts empty", async (topic) => {
  const { answers, job } = await begin(topic);
  await client.produce(answers, { attempt: "old" }, { key: job.id });
  await client.produce(answers, { attempt: "old", text: "wrong" }, { key: job.id });
  await client.produce(answers, { end: "acked", result: "wrong" }, { key: job.id });
  const output = await client.openOutput(answers, job);
  await output.write("right");
  await output.commit();
  assert.deepEqual(await watch(answers, job.id), ["wrong", "wrong", "", "right", "right"]);
});

check("only stored pieces are in the output", async (topic) => {
  const { answers, job } = await begin(topic);
  const unlucky = connect(urls);
  const first = await unlucky.openOutput(answers, job);
  await first.write("a");
  unlucky.produce = () => Promise.reject(new OutcomeUnknown("no response"));
  await assert.rejects(first.write("?"), OutcomeUnknown);
  await assert.rejects(first.write("?"), /earlier write is unknown/);
  await assert.rejects(first.commit(), /earlier write is unknown/);

  const second = await client.openOutput(answers, job);
  await Promise.all([
    second.write("b"),
    assert.rejects(second.write("x".repeat(1_100_000)), NotWritten),
    second.write("c"),
    second.commit(),
  ]);
  assert.deepEqual(await watch(answers, job.id), ["a", "ab", "abc", "abc"]);
});
