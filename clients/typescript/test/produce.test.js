import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { Client, NotWritten, OutcomeUnknown } from "skeinmq";
import { check, client, CLOSED_URL, connect, faulty, FAULTY_URL, stored, token, urls } from "./support/cluster.js";

check("null is no idempotency key", async (topic) => {
  // @ts-expect-error: JavaScript callers can pass it
  for (const value of [1, 1]) await client.produce(topic, value, { idempotencyKey: null });
  await client.produce(topic, 2);
  assert.deepEqual(await stored(topic, 2), [1, 1, 2]);
});

check("retries store a record once", async (topic) => {
  await faulty("drop,504,429,gateway,pass").produce(topic, 1);
  await faulty("drop,pass").transact([{ topic, value: 2 }]);
  await connect([CLOSED_URL, CLOSED_URL, CLOSED_URL, `${FAULTY_URL}/pass`]).produce(topic, 3);
  assert.deepEqual(await stored(topic, 3), [1, 2, 3]);
});

check("outcomes stay apart", async (topic) => {
  for (const failing of [faulty("503,400"), connect(CLOSED_URL, 300)]) {
    await assert.rejects(failing.produce(topic, 0), NotWritten);
  }
  for (const [n, script] of ["drop,503,400", "gateway,401", "504,403"].entries()) {
    const error = await faulty(script)
      .produce(topic, n)
      .catch((/** @type {unknown} */ e) => e);
    assert.ok(error instanceof OutcomeUnknown, String(error));
    await client.produce(topic, n, { idempotencyKey: error.idempotencyKey });
  }
  assert.deepEqual(await stored(topic, 3), [0, 1, 2]);
});

check("shared calls keep their outcomes", async (topic) => {
  const keys = [" é ", "b"];
  const lossy = faulty("drop,400");
  const produce = (/** @type {Client} */ via, /** @type {string} */ idempotencyKey) =>
    via.produce(topic, 1, { idempotencyKey, delayMs: 1 });
  await Promise.all(keys.map((key) => assert.rejects(produce(lossy, key), OutcomeUnknown)));
  for (const key of keys) await produce(client, key);

  const old = faulty("404,pass"); // as a broker without the route responds
  await Promise.all([old.produce(topic, 2), old.produce(topic, 2)]);

  const tokens = [token, "wrong"];
  const users = new Client(urls, { token: () => tokens.shift() ?? token });
  await Promise.all([users.produce(topic, 3), assert.rejects(users.produce(topic, 4), { status: 401 })]);
  assert.deepEqual(await stored(topic, 5), [1, 1, 2, 2, 3]);
});

test("later calls do not evict the key of an unresolved one", async () => {
  let sent = 0;
  let release = () => {};
  const stalling = new Client(CLOSED_URL, {
    shareRequests: true,
    fetch: async (_, { body }) => {
      const outcomes = JSON.parse(String(body)).map(() => ({ status: 200, partition: 0, offset: sent++ }));
      if (outcomes[0].offset === 0) await new Promise((resolve) => (release = () => resolve(0)));
      return Response.json(outcomes);
    },
  });
  const calls = Array.from({ length: 6000 }, () => stalling.produce("t", 1));
  await calls[4999];
  assert.equal(sent, 5000);
  release();
  await Promise.all(calls);
});

test("a stalled write fails no other", async () => {
  const stalling = new Client(CLOSED_URL, {
    timeoutMs: 2000,
    warn: () => {},
    shareRequests: true,
    fetch: async (url, { body }) => {
      if (String(body).includes("stalled")) return new Response("upstream timed out", { status: 504 });
      const writes = url.includes("/writes") ? JSON.parse(String(body)) : [body];
      return Response.json(writes.map(() => ({ status: 200, partition: 0, offset: 0 })));
    },
  });
  const [stalled, ...healthy] = ["stalled", "a", "b"].map((value) => stalling.produce("t", value));
  await Promise.all([assert.rejects(stalled, OutcomeUnknown), ...healthy]);
});

check("an unavailable broker is left", async (topic) => {
  const random = mock.method(Math, "random", () => 0);
  const moving = connect([`${FAULTY_URL}/503`, `${FAULTY_URL}/pass`]);
  random.mock.restore();
  assert.equal((await moving.produce(topic, 1)).offset, 0n);
});
