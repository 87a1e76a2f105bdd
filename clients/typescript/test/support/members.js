// Members of consumer groups, which are stopped after each test.

import { once } from "node:events";
import { afterEach } from "node:test";
import { client, until } from "./cluster.js";

/** @import { ConsumeOptions, GroupRecord, HookOptions, RecordHandler, RecordHook } from "skeinmq" */

/** @type {AbortController[]} */
export const members = [];
afterEach(() => members.splice(0).forEach((abort) => abort.abort()));

export const range = (/** @type {number} */ length) => Array.from({ length }, (_, i) => i);

/**
 * Produces the numbers below count.
 * @param {string} topic
 * @param {number} count
 */
export async function fill(topic, count, partition = 0, headers = {}) {
  const messages = range(count).map((value) => ({ value, headers }));
  await client.produceBatch(topic, messages, { partition });
}

/**
 * Starts a member of the group that is named after the topic. done has the records for which handler returned.
 * @param {string} topic
 * @param {RecordHandler<number>} [handler]
 * @param {ConsumeOptions & HookOptions<RecordHook>} [options]
 */
export function join(topic, handler, options, via = client) {
  const abort = new AbortController();
  members.push(abort);
  /** @type {GroupRecord<number>[]} */
  const done = [];
  /** @satisfies {RecordHandler<number>} */
  const handle = async (record, signal) => {
    await handler?.(record, signal);
    done.push(record);
  };
  const ended = via.consume(topic, topic, handle, { retryDelayMs: 1, ...options, signal: abort.signal });

  /** Stops the member once it has finished count records, and returns their values. */
  async function stopAfter(/** @type {number} */ count) {
    await until(() => done.length >= count).finally(() => abort.abort());
    await ended;
    return done.map((record) => record.value);
  }
  return { done, ended, stopAfter };
}

/**
 * Returns a handler that adds its signal to signals, and gives up by returning when that is aborted.
 * @param {AbortSignal[]} signals
 * @returns {RecordHandler<number>}
 */
export function waitForAbort(signals) {
  return (_, signal) => {
    signals.push(signal);
    return once(signal, "abort");
  };
}
