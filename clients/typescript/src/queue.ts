// The requests of a queue's workers.

import type { Call } from "./cluster.js";
import { formatMs, segment } from "./options.js";
import { decodeRecord, type Job, type WireRecord } from "./records.js";

const MAX_REASON_BYTES = 1024;

/** By the receipt of each running job: whether its handler's own transaction or nack succeeded, if one has begun. */
export type Settlements = Map<string, boolean | undefined>;

/** Returns jobs as a list, and their queue. */
export function listJobs<J extends Job>(jobs: J | readonly J[]): [J[], string] {
  const listed = [jobs].flat() as J[];
  const queue = listed[0]?.queue;
  if (queue === undefined || listed.some((job) => job.queue !== queue)) {
    throw new TypeError("expected one or more jobs of one queue");
  }
  return [listed, queue];
}

export function receiveCall<T>(
  queue: string,
  topic: string,
  maxRecords: number,
  waitMs: number,
  leaseMs?: number,
): Call<Job<T>[]> {
  return {
    method: "POST",
    path: `/queues/${segment(queue)}/receive`,
    query: { topic, raw: "true", maxRecords, wait: formatMs("waitMs", waitMs), lease: formatMs("leaseMs", leaseMs) },
    waitMs,
    parse: (items: (WireRecord & { receipt: string; deliveries: number })[] = []) =>
      items.map((item) => ({ ...decodeRecord<T>(item), queue, receipt: item.receipt, deliveries: item.deliveries })),
  };
}

/** The call's result is the jobs whose leases were lost. */
export function settleCall<J extends Job>(
  action: "ack" | "nack" | "extend",
  jobs: J | readonly J[],
  fields: object = {},
): Call<J[]> {
  const [listed, queue] = listJobs(jobs);
  return {
    method: "POST",
    path: `/queues/${segment(queue)}/${action}`,
    body: JSON.stringify({ ...fields, receipts: listed.map((job) => job.receipt) }),
    parse: (body?: { lost: string[] }) => listed.filter((job) => body?.lost.includes(job.receipt)),
  };
}

export function nackCall<J extends Job>(
  jobs: J | readonly J[],
  reason: string,
  delayMs?: number,
  dead?: boolean,
): Call<J[]> {
  const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(MAX_REASON_BYTES));
  return settleCall("nack", jobs, { reason: reason.slice(0, read), delay: formatMs("delayMs", delayMs), dead });
}
