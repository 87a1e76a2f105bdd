import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, DeadLetter, LeaseLost, Postpone, Skip } from "skeinmq";
import { api, check, client, stored, take, token, until, urls, utf8 } from "./support/cluster.js";
import { fill, join, members, range, waitForAbort } from "./support/members.js";
import { runProgram } from "./support/programs.js";
import { forward, reject, serve } from "./support/servers.js";

/** @import { GroupRecord, RecordHandler } from "skeinmq" */

/** Returns the value with which the group continues. */
async function nextValue(/** @type {string} */ topic) {
  await client.produce(topic, "end");
  const [record] = await take(client.records(topic, topic), 1);
  return record.value;
}

check("a group record is exact", async (topic) => {
  await client.produce(topic, { id: 2n ** 60n }, { key: "é", headers: { a: "1" } });
  await client.produceBatch(topic, [{ value: null }, { value: new Uint8Array([255]) }, { value: utf8("") }]);
  const read = await take(client.follow(topic, 0), 4);
  const consumed = await take(client.records(topic, [topic]), 4);
  for (const [i, record] of consumed.entries()) {
    assert.deepEqual({ ...record, raw: record.raw }, { ...read[i], group: topic, attempts: 1 });
    assert.equal(JSON.parse(JSON.stringify(record)).offset, i);
  }
});

test("a failing record holds up only its partition, whose backlog stays at the broker", async () => {
  const topic = "ts.failing";
  await client.createTopic(topic, { partitions: 4 });
  const headers = { padding: "x".repeat(3000) };
  for (const partition of range(4)) await fill(topic, 1000, partition, headers);
  let fetched = 0;
  const proxy = await serve(async (request, response, body) => {
    const reply = await forward(urls[0] + request.url, request, body);
    const hasRecords = reply.status === 200 && request.url?.includes("/poll");
    for (const batch of hasRecords ? JSON.parse(String(reply.body)) : []) {
      if (batch.partition === 0) fetched = Math.max(fetched, batch.records.at(-1).offset);
    }
    response.writeHead(reply.status, reply.headers).end(reply.body);
  });
  let log = "";
  let broken = true;
  /** @satisfies {RecordHandler<number>} */
  const handle = ({ partition, value }) => {
    if (broken && partition === 0 && value === 2) throw new Error("down");
  };
  const member = join(topic, handle, {}, new Client(proxy, { token, warn: (text) => (log += text) }));
  await until(() => member.done.length === 3002 && log.includes(`${topic}/0@2 failed at attempt 7`));
  const fetchedWhileBroken = fetched;
  broken = false;
  await member.stopAfter(4000);
  assert.ok(fetchedWhileBroken < 500, `fetched ${fetchedWhileBroken} records`);
  for (const partition of range(4)) {
    const values = member.done.filter((record) => record.partition === partition).map((record) => record.value);
    assert.deepEqual(values, range(1000));
  }
});

check("records are passed over only on request", async (topic) => {
  await fill(topic, 5);
  let postponed = 0;
  /** @satisfies {RecordHandler<number>} */
  const handle = ({ value, attempts }) => {
    if (value === 0) throw new Skip("obsolete");
    if (value === 1) throw new DeadLetter("corrupt");
    if (value === 2) throw new Error(`attempt ${attempts}`);
    if (value === 3 && postponed++ < 3) throw new Postpone(1);
  };
  assert.deepEqual(await join(topic, handle, { maxAttempts: 2 }).stopAfter(2), [3, 4]);
  const letters = await take(client.records(`${topic}.letters`, `dlq.${topic}`), 2);
  const reasons = letters.map(({ value, headers }) => `${value} ${headers["skein-dlq-reason"]}`);
  assert.deepEqual(reasons.sort(), ["1 corrupt", "2 Error: attempt 2"]);

  await api("POST", `/groups/${topic}/redeliver`, { topic, partition: 0, offset: 1 });
  assert.deepEqual(await join(topic).stopAfter(1), [1]);
  assert.equal(await nextValue(topic), "end");
});

check("an exhausted record can stop the consumer", async (topic) => {
  await fill(topic, 3);
  const member = join(topic, ({ value }) => assert.equal(value, 0, "boom"), { maxAttempts: 2, onExhausted: "stop" });
  await assert.rejects(member.ended, /boom/);
  assert.equal(await nextValue(topic), 1);
});

check("only the culprit of a batch is skipped", async (topic) => {
  await fill(topic, 6);
  const stop = new AbortController();
  /** @type {string[]} */
  const calls = [];
  const handle = (/** @type {GroupRecord[]} */ records) => {
    const values = records.map((record) => record.value);
    calls.push(values.join(""));
    if (values.includes(1)) throw new Error("bad");
    if (values.includes(5)) stop.abort();
  };
  await client.consumeBatches(topic, topic, handle, {
    maxRecords: 3,
    maxAttempts: 2,
    onExhausted: "skip",
    signal: stop.signal,
  });
  assert.deepEqual(calls, ["012", "012", "0", "1", "1", "2", "345"]);
});

check("the iterator repeats a record only after a break", async (topic) => {
  await fill(topic, 5);
  await take(client.records(topic, topic), 2);
  const stop = new AbortController();
  const values = [];
  for await (const { value } of client.records(topic, topic, { signal: stop.signal })) {
    values.push(value);
    if (value === 2) stop.abort();
  }
  assert.deepEqual(values, [1, 2]);
  assert.equal(await nextValue(topic), 3);
});

check("a record commits with its results", async (topic) => {
  const output = `${topic}.output`;
  await client.createTopic(output, { partitions: 1 });
  await fill(topic, 5);
  let attempts = 0;
  const lossy = await serve(async (request, response, body) => {
    attempts++;
    if (attempts > 1) return reject(response, 400);
    await forward(urls[0] + request.url, request, body);
    response.destroy();
  });
  const member = join(topic, async (record) => {
    const { value } = record;
    const rejected = value === 1 && record.attempts === 1;
    const via = value === 2 ? new Client(lossy, { token }) : client;
    await via.transact([{ topic: rejected ? "secret" : output, value }], { ack: record }).catch(() => {});
    if (value === 3) throw new Error("after the commit");
  });
  assert.deepEqual(await member.stopAfter(5), [0, 1, 1, 2, 4]);
  assert.deepEqual(await stored(output, 5), range(5));
  await assert.rejects(client.transact([], { ack: member.done[0] }), LeaseLost);
  assert.equal(await nextValue(topic), "end");
});

test("a busy member hands over partitions without repeating a record", async () => {
  const topic = "ts.handover";
  await client.createTopic(topic, { partitions: 4 });
  for (const partition of range(4)) await fill(topic, 2000, partition);
  /** @type {number[][]} */
  const seen = range(4).map(() => []);
  let slow = true;
  /** @satisfies {RecordHandler<number>} */
  const handle = async ({ partition, value }) => {
    if (slow) await sleep(100);
    seen[partition].push(value);
  };
  const first = join(topic, handle, { concurrency: 4 });
  await until(() => seen.every((values) => values.length > 0));
  const second = join(topic, handle);
  await second.stopAfter(5);
  slow = false;
  await first.stopAfter(8000 - second.done.length);
  for (const values of seen) assert.deepEqual(values, range(2000));
});

/** Registers a member that is assigned the partition, and returns its id. */
async function reassign(/** @type {string} */ topic, /** @type {number} */ partition) {
  const query = `group=${topic}&topic=${topic}&idleTimeout=2m`;
  // The assignment depends on the ids.
  for (const n of range(100)) {
    const member = `${topic}.${n}`;
    await api("POST", `/consumer/register?consumerId=${member}&${query}`);
    const { partitions } = await api("GET", `/groups/${topic}`);
    if (partitions[partition].owner === member) return member;
    await api("POST", `/consumer/goodbye?consumerId=${member}`);
  }
  assert.fail("no member was assigned the partition");
}

for (const messenger of ["poll", "heartbeat"]) {
  test(`a busy member hands over a late response when a ${messenger} reports the rebalance`, async () => {
    const topic = `ts.late.${messenger}`;
    await client.createTopic(topic, { partitions: 4 });
    /** @type {{ logs: { leader: number }[] }} */
    const { logs } = await api("GET", `/topics/${topic}`);
    const leaders = logs.map(({ leader }) => leader);
    // Partitions with the same leader share a response.
    const moved = leaders.findIndex((leader, i) => leaders.indexOf(leader) < i);
    const busy = leaders.indexOf(leaders[moved]);
    await client.produce(topic, 0, { partition: busy });

    // The proxy reports the change itself, so that the response is held only briefly.
    let intercepted = false;
    let holding = false;
    let delivered = false;
    let heartbeats = 0;
    const proxy = await serve(async (request, response, body) => {
      const isLate = !intercepted && request.url?.includes("ahead=");
      if (isLate) {
        intercepted = true;
        await client.produce(topic, 1, { partition: moved });
        await client.produce(topic, 2, { partition: busy });
      }
      // reassign fails with 1 in 100 random ids.
      const path = request.url?.replace(/consumerId=[^&]+/, `consumerId=${topic}.busy`);
      const reply = await forward(urls[0] + path, request, body);
      if (isLate) holding = true;
      if (holding && request.url?.includes(`/${messenger}`)) reply.headers["skein-assignment"] = "changed";
      if (holding && request.url?.includes("/heartbeat")) heartbeats++;
      if (isLate) {
        // The second heartbeat shows that the member has processed the first.
        await until(() => messenger === "poll" || heartbeats >= 2);
        holding = false;
        delivered = true;
      }
      // The client gives up early on a reused connection.
      response.writeHead(reply.status, { ...reply.headers, connection: "close" }).end(reply.body);
    });
    const proceed = new AbortController();
    members.push(proceed);
    const slow = () => proceed.signal.aborted || once(proceed.signal, "abort");
    const member = join(topic, slow, {}, new Client(proxy, { token }));
    await until(() => delivered);

    const successor = await reassign(topic, moved);
    await until(() => api("POST", `/consumer/poll?consumerId=${successor}`));
    await api("POST", `/consumer/goodbye?consumerId=${successor}`);
    proceed.abort();
    await until(() => new Set(member.done.map((record) => record.value)).size === 3);
    const values = await member.stopAfter(3);
    assert.deepEqual(values.sort(), [0, 1, 2]);
  });
}

test("a rebalance does not interrupt a running call", async () => {
  const topic = "ts.moved";
  await client.createTopic(topic, { partitions: 2 });
  for (const partition of range(2)) await fill(topic, 1, partition);
  let heartbeats = 0;
  const proxy = await serve(async (request, response, body) => {
    if (request.url?.includes("/heartbeat")) heartbeats++;
    const reply = await forward(urls[0] + request.url, request, body);
    response.writeHead(reply.status, reply.headers).end(reply.body);
  });
  /** @type {AbortSignal[]} */
  const signals = [];
  const first = join(topic, waitForAbort(signals), { concurrency: 2, stopTimeoutMs: 1 }, new Client(proxy, { token }));
  await until(() => signals.length === 2);
  const second = join(topic);
  heartbeats = 0;
  await until(() => heartbeats >= 5);
  await first.stopAfter(0);
  for (const { reason } of signals) assert.equal(reason.name, "TimeoutError");
  assert.deepEqual(await second.stopAfter(2), [0, 0]);
});

check("a handler learns that its record was taken back", async (topic) => {
  await fill(topic, 3);
  /** @type {AbortSignal[]} */
  const signals = [];
  const member = join(topic, waitForAbort(signals), { stopTimeoutMs: 1 });
  await until(() => signals.length === 1);
  await api("POST", `/groups/${topic}/seek`, { topic, to: "offset", offset: 2, force: true });
  await member.stopAfter(1);
  assert.ok(signals[0].reason instanceof LeaseLost);
  assert.equal(await nextValue(topic), 2);
});

check("a generator commits nothing", async (topic) => {
  await fill(topic, 1);
  for (const generator of [function* () {}, async function* () {}]) {
    await assert.rejects(client.consume(topic, topic, generator), /generator/);
    await assert.rejects(client.work(topic, topic, generator), /generator/);
    const wrapped = client.consume(topic, topic, () => generator(), { maxAttempts: 1, onExhausted: "stop" });
    await assert.rejects(wrapped, /generator/);
  }
  assert.equal(await nextValue(topic), 0);
});

check("a busy member follows a seek", async (topic) => {
  await fill(topic, 3);
  let failed = false;
  const member = join(topic, ({ value }) => {
    failed ||= value === 1;
    assert.notEqual(value, 1);
  });
  await until(() => failed);
  await api("POST", `/groups/${topic}/seek`, { topic, to: "offset", offset: 2, force: true });
  assert.deepEqual(await member.stopAfter(2), [0, 2]);
});

check("a signal waits for a handler that blocks beyond the session timeout", async (topic) => {
  await fill(topic, 3);
  const { stdout, stderr, end } = await runProgram(`
    import { Client } from "skeinmq";
    await new Client("${urls}", { token: "${token}" }).consume("${topic}", "${topic}", ({ value }) => {
      process.kill(process.pid, "SIGTERM");
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 14_000);
      console.log(String(value));
    });`);
  assert.deepEqual([stdout, end], ["0\n", 0], stderr);
  assert.equal(await nextValue(topic), 1);
});

test("a consumer rejects bad arguments", async () => {
  await assert.rejects(
    client.consume("g", "secret", () => {}),
    { status: 403 },
  );
  await assert.rejects(take(client.records("g", "secret"), 1), { status: 403 });
  const bad = {
    concurrency: 0,
    from: "start",
    maxAttempts: 0,
    onExhausted: "skip",
    sessionTimeoutMs: 10,
    retryDelay: 1,
  };
  for (const [name, value] of Object.entries(bad)) {
    await assert.rejects(
      client.consume("g", "t", () => {}, { [name]: value }),
      new RegExp(name),
    );
  }
});
