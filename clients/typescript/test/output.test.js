import assert from "node:assert/strict";
import { LeaseLost } from "skeinmq";
import { check, client } from "./support/cluster.js";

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
