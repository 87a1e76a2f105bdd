import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Client } from "skeinmq";
import { check, take, token, until, urls } from "./support/cluster.js";

function sendMail() {
  readFileSync("no-such-template");
}

function exportUser() {
  readFileSync("no-such-template");
}

check("two bugs with one message", async (queue) => {
  let log = "";
  const client = new Client(urls, { token, warn: (text) => (log += text) });
  await client.declareQueue(queue, queue, { maxDeliveries: 1 });
  const [mail, , done] = await client.produceBatch(queue, [{ value: "mail" }, { value: "export" }, { value: "done" }]);
  const stop = new AbortController();
  /** @param {import("skeinmq").Job} job */
  const handler = (job) => {
    try {
      if (job.value === "mail") sendMail();
      if (job.value === "export") exportUser();
    } catch (cause) {
      throw new Error("task failed", { cause });
    }
    stop.abort();
  };
  await client.work(queue, queue, handler, { signal: stop.signal });
  assert.ok(log.includes(`job ${mail.id} failed`), log);
  await until(async () => (await client.groupDeadLetters(queue))[0]?.count === 2);

  const { deliveries, failure = {} } = await client.getJob(queue, mail.id);
  const { location, trace = "", worker } = failure;
  assert.deepEqual([deliveries, location], [1, "test/failures.test.js:7 in sendMail"]);
  assert.match(trace, /node:fs.*sendMail.*which caused Error:\nat .*handler/s);
  assert.equal((await client.groupDeadLetters(queue, { byLocation: true })).length, 2);
  const [letter] = await take(client.listDeadLetters(queue, { location }), 1);
  assert.deepEqual(letter.failure, failure);
  assert.equal((await client.discardDeadLetters(queue, { location })).discarded, 1);

  const [last] = await take(client.listJobs(queue, { state: "recent" }), 1);
  assert.deepEqual([last.id, last.deliveries, last.worker], [done.id, 1, worker]);
  assert.ok(last.startedAt instanceof Date && last.endedAt instanceof Date);
  const { minutes } = await client.getQueueActivity(queue);
  const failed = minutes.reduce((sum, minute) => sum + minute.failed, 0);
  assert.equal(failed, 2);
});
