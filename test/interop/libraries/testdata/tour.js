// The tour of the TypeScript client. See wantTour.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { Client, JobFinished, JobRunning, OutcomeUnknown, UnknownJob, UnknownSchedule } from "skeinmq";

const { SKEIN_URL, QUEUE: Q = "" } = process.env;
const client = new Client(SKEIN_URL, { workerName: "bäcker 1%" });
const failures = new Map([
  [UnknownJob, "unknown-job"],
  [JobRunning, "job-running"],
  [JobFinished, "job-finished"],
  [UnknownSchedule, "unknown-schedule"],
  [OutcomeUnknown, "outcome unknown"],
]);

/** @param {Promise<unknown>} call */
function failure(call) {
  return call.then(
    () => "no failure",
    (error) => failures.get(error.constructor) ?? error,
  );
}

/**
 * @template T
 * @param {AsyncIterable<T>} items
 */
async function collect(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

/**
 * @param {number} n
 * @param {number} [delayMs]
 */
async function enqueue(n, delayMs) {
  const position = await client.produce(Q, `job ${n}`, { delayMs, idempotencyKey: `job ${n}` });
  assert.deepEqual(position, { topic: Q, partition: 0, offset: BigInt(n) });
  return position.id;
}

/** @param {string} queue */
async function receive(queue) {
  const [job] = await client.receive(queue, queue, { waitMs: 25_000, leaseMs: 3600_000 });
  return job;
}

async function jobs() {
  const ids = [await enqueue(0), await enqueue(1), await enqueue(2), await enqueue(3, 3600_000)];
  console.log(`same id for a repeated key: ${(await enqueue(0)) === ids[0]}`);
  const job = await receive(Q);
  console.log(`same id in the worker: ${job.id === ids[0]}`);
  const status = await client.getJob(Q, job.id);
  assert.ok(status.due && status.due > new Date());
  console.log(`get: ${status.state}, delivery ${status.deliveries}, ${status.worker}, ${status.record?.value}`);
  console.log("workers:", (await client.listWorkers(Q)).map((w) => `${w.name} has ${w.leased}`).join(", "));

  console.log("cancel a running job:", await failure(client.cancelJob(Q, ids[0])));
  await client.ack(job);
  console.log("cancel a finished job:", await failure(client.cancelJob(Q, ids[0], { force: true })));
  console.log("get a missing job:", await failure(client.getJob(Q, `${Q}:0:99`)));
  console.log("cancel:", (await client.cancelJob(Q, ids[1])).state);
  console.log("retry in an hour:", (await client.retryJob(Q, ids[1], { delayMs: 3600_000 })).state);
  const past = { deliverAt: new Date(Date.now() - 60_000) };
  console.log("retry at a past time:", (await client.retryJob(Q, ids[3], past)).state);
  console.log("retry with a lost response:", await failure(client.retryJob(Q, ids[2])));
  const listed = await collect(client.listJobs(Q, { records: true }));
  console.log("list:", listed.map((j) => `${j.state} ${j.record?.value}`).join(", "));
  console.log(`list acked: ${(await collect(client.listJobs(Q, { state: "acked", topic: Q }))).length}`);

  await client.pauseQueue(Q);
  const { paused, backlog, delayed, acked, canceled } = await client.describeQueue(Q);
  console.log(`counts: paused ${paused}, backlog ${backlog}, delayed ${delayed}, acked ${acked}, canceled ${canceled}`);
  await client.resumeQueue(Q);
  let purge = await client.purgeQueue(Q, { dryRun: true });
  console.log(`dry purge: ${purge.purged} purged, ${purge.retrying} retrying`);
  purge = await client.purgeQueue(Q, { topic: Q, scheduled: true, retrying: true });
  console.log(`purge: ${purge.purged} purged, ${purge.scheduled} scheduled`);
}

async function deadLetters() {
  let id = "";
  for (const [i, reason] of ["boom 4", "boom 5", "corrupt"].entries()) {
    id = await enqueue(4 + i);
    await client.nack(await receive(Q), { dead: true, reason });
  }
  while ((await collect(client.listDeadLetters(Q))).length < 3) await sleep(50);
  assert.equal((await collect(client.listDeadLetters(Q, { ids: [id] })))[0].id, id);
  const letters = await collect(client.listDeadLetters(Q));
  console.log("dead letters:", letters.map((j) => `${j.value} ${j.error}`).sort().join(", "));
  console.log("groups:", (await client.groupDeadLetters(Q)).map((g) => `${g.count} ${g.error}`).join(", "));

  let result = await client.discardDeadLetters(Q, { ids: [id] });
  console.log(`discard one: ${result.matched} matched, ${result.discarded} discarded`);
  result = await client.retryDeadLetters(Q, { error: "boom 4" });
  console.log(`retry a group: ${result.matched} matched, ${result.retried} retried`);
  console.log("retry that fails midway:", await failure(client.retryDeadLetters(Q, { ids: ["malformed"] })));
  console.log(`dead letters left: ${(await collect(client.listDeadLetters(Q))).length}`);
}

async function schedules() {
  const [topic, first, second] = [`${Q}.ticks`, `${Q} 1`, `${Q} 2`];
  const a = await client.putSchedule(first, topic, { n: 1 }, { everyMs: 172_800_000, key: "k", headers: { h: "v" } });
  const record = `key ${a.key}, header ${a.headers.h}`;
  console.log(`schedule: every ${Number(a.everyMs) / 1000} s, ${record}, paused ${a.paused}, next run ${!!a.nextRun}`);
  const bytes = new Uint8Array([255]);
  await client.putSchedule(second, topic, bytes, { cron: "0 3 * * *", timeZone: "Europe/Berlin", paused: true });
  const b = await client.getSchedule(second);
  console.log(`schedule: ${b.cron} ${b.timeZone}, paused ${b.paused}, next run ${!!b.nextRun}`);
  const values = (await collect(client.listSchedules({ topic }))).map((s) => s.raw);
  const intact = isDeepStrictEqual(values, [new TextEncoder().encode('{"n":1}'), bytes]);
  console.log(`schedules: ${values.length}, with their values: ${intact}`);
  await client.deleteSchedule(second);
  console.log("get a deleted schedule:", await failure(client.getSchedule(second)));

  const value = { $base64: "<ä>", big: 2n ** 60n };
  assert.deepEqual((await client.putSchedule(first, topic, value, { everyMs: 1000 })).value, value);
  const produced = await client.getJob(Q, (await client.produce(Q, value)).id);
  const tick = await receive(topic);
  console.log(`scheduled value is the produced one: ${isDeepStrictEqual(tick.raw, produced.record?.raw)}`);
  await client.deleteSchedule(first);
}

await client.declareQueue(Q, Q, { maxPerKey: 2, maxRate: "1000/s" });
await jobs();
await deadLetters();
await schedules();
