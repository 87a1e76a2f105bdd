// Suspects, stops, cancels, hung handlers, backing off, and waiting for a job's end.

import assert from "node:assert/strict";
import { once } from "node:events";
import { afterEach, describe } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { BackOff, Client, LeaseLost, UnknownJob } from "skeinmq";
import { check, client, connect, faulty, token, until, urls } from "./support/cluster.js";
import { forward, serve } from "./support/servers.js";

/** @import { LeasedJob, WorkOptions } from "skeinmq" */

const HOUR_MS = 3600_000;

/** @type {Scene[]} */
const scenes = [];
afterEach(() => Promise.all(scenes.splice(0).map((scene) => scene.end())));

/** A worker behind a proxy, which records its requests and marks the job "suspect" as one. */
class Scene {
  /** @type {{ action: string, receipts?: string[], started?: boolean }[]} */
  requests = [];
  /** @type {Map<unknown, LeasedJob>} */
  started = new Map();
  /** @type {string[]} */
  warnings = [];
  stop = new AbortController();
  proceed = Promise.withResolvers();
  turnMs = HOUR_MS;
  /** @type {(action: string) => void | Promise<void>} */
  onRequest = () => {};
  working = Promise.resolve();

  constructor(/** @type {string} */ topic) {
    this.topic = topic;
    scenes.push(this);
  }

  hang = (/** @type {LeasedJob} */ job) => {
    this.started.set(job.value, job);
    return this.proceed.promise;
  };

  /**
   * @param {import("skeinmq").Handler<unknown, LeasedJob>} handler
   * @param {WorkOptions} options
   */
  async work(handler, options = {}) {
    const { topic } = this;
    await client.declareQueue(topic, topic, { retryDelayMs: HOUR_MS, retryDelayMaxMs: HOUR_MS });
    const proxy = await serve(async (request, response, body) => {
      const action = String(request.url).replace(/\?.*/, "").replace(/.*\//, "");
      await this.onRequest(action);
      this.requests.push({ action, ...JSON.parse(String(body) || "{}") });
      const reply = await forward(urls[0] + request.url, request, body);
      const isSuspect = reply.body.includes(String.raw`\"suspect\"`);
      const marks = isSuspect ? { "Skein-Suspect": "true", "Skein-Suspect-Ms": this.turnMs } : {};
      response.writeHead(reply.status, { ...reply.headers, ...marks }).end(reply.body);
    });
    const proxied = new Client(proxy, { token, warn: (text) => this.warnings.push(text) });
    this.working = proxied.work(topic, topic, handler, { ...options, signal: this.stop.signal });
    return proxied;
  }

  /** Produces a job, and waits until hang has it. */
  async start(/** @type {string} */ value) {
    await client.produce(this.topic, value);
    await until(() => this.started.has(value));
    return this.job(value);
  }

  job(/** @type {string} */ value) {
    return /** @type {LeasedJob} */ (this.started.get(value));
  }

  sent(/** @type {string} */ action, /** @type {LeasedJob} */ job) {
    return this.requests.filter((request) => request.action === action && request.receipts?.includes(job.receipt));
  }

  /** Returns whether each extension has confirmed the job's start. */
  extensions(/** @type {LeasedJob} */ job) {
    return this.sent("extend", job).map((request) => request.started ?? true);
  }

  async state(/** @type {string} */ id) {
    const { state, deliveries } = await client.getJob(this.topic, id);
    return `${state} after ${deliveries}`;
  }

  end() {
    this.stop.abort();
    this.proceed.resolve(undefined);
    return this.working;
  }
}

check("hung jobs delay others for one turn", async (topic) => {
  const scene = new Scene(topic);
  scene.turnMs = 1000;
  let hungWasStarted;
  /** @param {LeasedJob} job */
  const handler = (job) => {
    if (job.value === "suspect") hungWasStarted = scene.extensions(scene.job("hung")).at(-1);
    return scene.hang(job);
  };
  await scene.work(handler, { concurrency: 3 });
  const hung = await scene.start("hung");
  const suspect = await scene.start("suspect");
  await scene.start("good");
  assert.equal(hungWasStarted, false);
  assert.notEqual(scene.extensions(suspect).at(-1), false);
  await until(() => scene.extensions(hung).at(-1));
});

check("a suspect waits for a younger job", async (topic) => {
  const scene = new Scene(topic);
  await scene.work(scene.hang, { concurrency: 2 });
  const slow = await scene.start("slow");
  await client.produce(topic, "suspect");
  await until(() => scene.requests.some((request) => request.started === false));
  await until(() => scene.extensions(slow).length >= 3);
  assert.ok(scene.extensions(slow).every(Boolean));
  assert.ok(!scene.started.has("suspect"));

  scene.proceed.resolve(undefined);
  await until(() => scene.started.has("suspect"));
  assert.equal(scene.extensions(scene.job("suspect")).at(-1), true);
});

check("the jobs of other workers are reserved during a turn", async (topic) => {
  const scene = new Scene(topic);
  const proxied = await scene.work(scene.hang);
  const neighbor = await scene.start("neighbor");
  const other = `${topic}.other`;
  await client.produce(other, "suspect");
  const stop = new AbortController();
  let neighborWasStarted;
  const handler = () => {
    neighborWasStarted = scene.extensions(neighbor).at(-1);
    stop.abort();
  };
  await proxied.work(other, other, handler, { signal: stop.signal });
  assert.equal(neighborWasStarted, false);
  await until(() => scene.extensions(neighbor).at(-1));
});

check("a stop reserves after an extension in flight", async (topic) => {
  const scene = new Scene(topic);
  scene.onRequest = async (action) => {
    if (action !== "extend" || scene.stop.signal.aborted) return;
    scene.stop.abort();
    await sleep(500);
  };
  await scene.work(scene.hang);
  const job = await scene.start("long");
  await until(() => scene.extensions(job).length >= 3);
  assert.deepEqual(scene.extensions(job).slice(0, 3), [true, false, false]);
});

check("the standby thread reserves during a stop", async (topic) => {
  const scene = new Scene(topic);
  /** @param {LeasedJob} job */
  const handler = async (job) => {
    scene.stop.abort();
    await until(() => scene.extensions(job).includes(false));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
    return scene.hang(job);
  };
  await scene.work(handler, { leaseMs: 4000 });
  const job = await scene.start("blocking");
  await until(() => scene.extensions(job).length >= 4);
  assert.ok(!scene.extensions(job).includes(true));
});

check("a stop repeats no job of a queue with one delivery", async (topic) => {
  const scene = new Scene(topic);
  await client.declareQueue(topic, topic, { maxDeliveries: 1 });
  await scene.work(scene.hang, { stopTimeoutMs: 1000 });
  const job = await scene.start("long");
  scene.stop.abort();
  await scene.working;
  assert.equal((await client.getJob(topic, job.id)).state, "dead");
  assert.ok(!scene.extensions(job).includes(false));
});

check("only an ordinary failure in a stop uses up a delivery", async (topic) => {
  const scene = new Scene(topic);
  /** @param {LeasedJob} job */
  const handler = (job) => {
    if (job.value === "long") return scene.hang(job);
    scene.stop.abort();
    throw new Error("out of paper");
  };
  await scene.work(handler, { concurrency: 2, stopTimeoutMs: 200 });
  const long = await scene.start("long");
  const failing = await client.produce(topic, "failing");
  await scene.working;
  assert.equal(await scene.state(long.id), "ready after 0");
  assert.equal(await scene.state(failing.id), "waiting after 1");
});

check("a canceled job is reported after its handler has returned", async (topic) => {
  const scene = new Scene(topic);
  /** @type {unknown} */
  let reason;
  /** @type {import("skeinmq").Handler<unknown, LeasedJob>} */
  const handler = async (job, signal) => {
    const hanging = scene.hang(job);
    await once(signal, "abort");
    reason = signal.reason;
    await hanging;
    throw reason;
  };
  await scene.work(handler, { leaseMs: HOUR_MS });
  const job = await scene.start("long");
  await client.cancelJob(topic, job.id, { force: true });
  await until(() => reason instanceof LeaseLost);
  assert.deepEqual(scene.sent("nack", job), []);
  await scene.end();
  assert.equal(scene.sent("nack", job).length, 1);
  assert.deepEqual(scene.warnings, []);
});

check("a handler that ignores a cancel loses its slot", async (topic) => {
  const scene = new Scene(topic);
  await scene.work(scene.hang, { leaseMs: 3000 });
  const job = await scene.start("stubborn");
  await client.cancelJob(topic, job.id, { force: true });
  await scene.start("next");
  await scene.end();
  assert.deepEqual([...scene.sent("ack", job), ...scene.sent("nack", job)], []);
});

check("a worker backs off until it stops", async (topic) => {
  const scene = new Scene(topic);
  /** @param {LeasedJob} job */
  const handler = (job) => (job.value === "limited" ? Promise.reject(new BackOff(HOUR_MS)) : scene.hang(job));
  await scene.work(handler, { concurrency: 3 });
  const running = await scene.start("running");
  const limited = await client.produce(topic, "limited");
  await until(async () => (await scene.state(limited.id)) === "waiting after 0");
  const later = await client.produce(topic, "later"); // an open receive may get it
  scene.proceed.resolve(undefined);
  await until(async () => (await scene.state(running.id)).startsWith("acked"));
  await scene.end();
  assert.deepEqual([...scene.started.keys()], ["running"]);
  assert.equal(await scene.state(later.id), "ready after 0");
});

check("a worker continues after backing off", async (topic) => {
  await client.produceBatch(topic, [{ value: 1 }, { value: 2 }]);
  /** @type {number[]} */
  const calls = [];
  await new Scene(topic).work(() => {
    calls.push(performance.now());
    if (calls.length === 1) throw new BackOff(500);
  });
  await until(() => calls.length === 3);
  assert.ok(calls[1] - calls[0] >= 500);
});

describe("hung handlers", { concurrency: true }, () => {
  const hang = () => new Promise(() => {});
  const signal = new AbortController().signal;

  check("end a worker", async (topic) => {
    await client.produceBatch(topic, Array(100).fill({ value: 1 }));
    const working = client.work(topic, topic, hang, { concurrency: 100, jobTimeoutMs: 100, signal });
    await assert.rejects(working, /handlers still run/);
  });

  check("end a consumer", async (topic) => {
    const wide = `${topic}.wide`;
    await client.createTopic(wide, { partitions: 10 });
    for (let partition = 0; partition < 10; partition++) await client.produce(wide, 1, { partition });
    const options = { concurrency: 10, handlerTimeoutMs: 1, retryDelayMs: 1, retryDelayMaxMs: 1, signal };
    await assert.rejects(client.consume(wide, wide, hang, options), /handlers still run/);
  });
});

check("waitJob returns each end", async (topic) => {
  await client.declareQueue(topic, topic, { ordering: "latest" });
  const messages = ["a", "a", "b", "c"].map((key) => ({ key, value: 1 }));
  const ids = (await client.produceBatch(topic, messages)).map(({ id }) => id);
  const ends = Promise.all(ids.map((id) => client.waitJob(topic, id)));
  await client.cancelJob(topic, ids[3]);
  await client.ack(await client.receive(topic, topic, { waitMs: 30_000 }));
  await client.nack(await client.receive(topic, topic, { waitMs: 30_000 }), { dead: true });
  const states = (await ends).map((job) => job.state);
  assert.deepEqual(states, ["replaced", "acked", "dead", "canceled"]);
  assert.equal((await faulty("503,drop,pass", 100).waitJob(topic, ids[1])).state, "acked");
});

check("waitJob gives up", async (topic) => {
  await client.declareQueue(topic, topic);
  const { id } = await client.produce(topic, 1);
  await assert.rejects(client.waitJob(topic, id, { timeoutMs: 200 }), { name: "TimeoutError" });
  const silent = connect(await serve(() => {}));
  await assert.rejects(silent.waitJob(topic, id, { timeoutMs: 200 }), { name: "TimeoutError" });
  const stop = new AbortController();
  setTimeout(() => stop.abort(), 100);
  await assert.rejects(client.waitJob(topic, id, { signal: stop.signal }), { name: "AbortError" });
  await assert.rejects(client.waitJob(topic, `${topic}:0:7`), UnknownJob);
});
