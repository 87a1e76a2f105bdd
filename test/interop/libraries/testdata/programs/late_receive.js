// The response to a receive is seconds late, as after packet loss. Its job has one delivery.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";
import { forward, serve } from "./_proxy.js";

const { SKEIN_URL, NAME = "" } = process.env;
/** A worker moves on after 4.5 seconds. */
const LATE_MS = 7500;
const TIMEOUT_MS = 20_000;

/**
 * Returns a client with a job in its queue. The response with that job is held until the client asks again,
 * or for LATE_MS.
 * @param {string} name
 */
async function prepare(name) {
  const receives = new EventEmitter();
  let held = false;
  const url = await serve(async (incoming, response) => {
    const { status, headers, body } = await forward(incoming);
    if (incoming.url?.includes("/receive")) {
      receives.emit("receive");
      if (!held && status === 200) {
        held = true;
        await Promise.race([once(receives, "receive"), sleep(LATE_MS)]);
      }
    }
    response.writeHead(status, headers).end(body);
  });
  await new Client(SKEIN_URL).createTopic(name, { partitions: 1 });
  const settings = JSON.stringify({ topics: [name], maxDeliveries: 1 });
  const declared = await fetch(`${SKEIN_URL}/v1/queues/${name}`, { method: "PUT", body: settings });
  assert.ok(declared.ok, await declared.text());
  const client = new Client(url);
  await client.produce(name, "job");
  return client;
}

/** @param {string} name */
async function work(name) {
  const client = await prepare(name);
  const stop = new AbortController();
  const giveUp = setTimeout(() => stop.abort(), LATE_MS + TIMEOUT_MS);
  /** @type {number[]} */
  const deliveries = [];
  const handle = (/** @type {import("skeinmq").Job} */ job) => {
    deliveries.push(job.deliveries);
    stop.abort();
  };
  await client.work(name, name, handle, { signal: stop.signal });
  clearTimeout(giveUp);
  return deliveries;
}

/** @param {string} name */
async function receive(name) {
  const client = await prepare(name);
  const jobs = await client.receive(name, name);
  return jobs.map((job) => job.deliveries);
}

const [worked, received] = await Promise.all([work(`${NAME}.work`), receive(`${NAME}.receive`)]);
console.log("deliveries:", { worked, received });
