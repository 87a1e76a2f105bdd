// Clients of the cluster that run.js has started.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";
import { freePort } from "./brokers.js";
import { startFaultyProxy } from "./servers.js";

export const urls = String(process.env.SKEIN_URL).split(",");
export const FAULTY_URL = await startFaultyProxy(urls[0]);
export const CLOSED_URL = `http://127.0.0.1:${await freePort()}`;
const login = new Client(urls, { auth: { user: "app", password: "pässword" } });
export const token = await login.createToken(3600_000);
export const connect = (/** @type {string | string[]} */ url, timeoutMs = 30_000) =>
  new Client(url, { token: async () => `${token}\n`, timeoutMs, warn: () => {} });
export const client = connect(urls);
export const faulty = (/** @type {string} */ script, timeoutMs = 30_000) =>
  connect([`${FAULTY_URL}/${script}`], timeoutMs);
export const utf8 = (/** @type {string} */ text) => new TextEncoder().encode(text);

/**
 * Declares a test that gets a new topic with one partition.
 * @param {string} name
 * @param {(topic: string) => Promise<void>} body
 */
export function check(name, body) {
  const topic = `ts.${name.replaceAll(" ", "-")}`;
  test(name, () => client.createTopic(topic, { partitions: 1 }).then(() => body(topic)));
}

/**
 * @template T
 * @param {AsyncIterable<T>} records
 * @param {number} count
 */
export async function take(records, count) {
  const taken = [];
  for await (const record of records) if (taken.push(record) === count) break;
  return taken;
}

/** Returns the values of a partition, which has at least count. */
export async function stored(/** @type {string} */ topic, /** @type {number} */ count) {
  const first = await take(client.follow(topic, 0), count);
  return [...first, ...(await client.read(topic, 0, { offset: count })).records].map((record) => record.value);
}

/**
 * Runs a worker for a number of deliveries.
 * @param {string} topic
 * @param {number} deliveries
 * @param {import("skeinmq").Handler<unknown>} handler
 */
export function work(topic, deliveries, handler, leaseMs = 30_000) {
  const stop = new AbortController();
  /** @type {typeof handler} */
  const counted = (job, leaseLost) => {
    if (--deliveries === 0) stop.abort();
    return handler(job, leaseLost);
  };
  return client.work(topic, topic, counted, { leaseMs, signal: stop.signal });
}

/**
 * Calls a route that the package does not cover, and returns its body, parsed if it is JSON.
 * @param {string} method
 * @param {string} path
 * @param {object} [body]
 */
export async function api(method, path, body) {
  const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" };
  const response = await fetch(`${urls[0]}/v1${path}`, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, text);
  const isJSON = response.headers.get("Content-Type")?.includes("json");
  return text && isJSON ? JSON.parse(text) : text;
}

/** @param {() => unknown} condition */
export async function until(condition) {
  const deadline = Date.now() + 60_000;
  for (;;) {
    const holds = await condition();
    if (holds) return;
    assert.ok(Date.now() < deadline, `timed out waiting for ${condition}`);
    await sleep(20);
  }
}
