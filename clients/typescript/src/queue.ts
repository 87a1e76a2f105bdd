// The requests of a queue's workers.

import type { Call } from "./cluster.js";
import { formatMs, segment } from "./options.js";
import { decodeRecord, type Job, type WireRecord } from "./records.js";

const MAX_REASON_BYTES = 1024;
const UNIT_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3600_000 };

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

interface Receive {
  maxRecords?: number;
  waitMs?: number;
  leaseMs?: number;
  /** Keeps the receive from creating the queue. */
  mustExist?: boolean;
  acks?: Job[];
}

/** The response to a receive. */
export interface Delivery<T> {
  jobs: Job<T>[];
  /** 0 if the broker does not report it. */
  leaseMs: number;
  /** The only job may have crashed a worker. */
  suspect: boolean;
  created: boolean;
  lostAcks: Job[];
}

export interface QueueStatus {
  topics: string[];
  leaseMs: number;
  backlog: number;
}

export function receiveCall<T>(queue: string, topic: string, options: Receive): Call<Delivery<T>> {
  const { maxRecords = 1, waitMs = 0, leaseMs, mustExist, acks = [] } = options;
  return {
    method: "POST",
    path: `/queues/${segment(queue)}/receive`,
    query: {
      topic,
      raw: "true",
      maxRecords,
      wait: formatMs("waitMs", waitMs),
      lease: formatMs("leaseMs", leaseMs),
      create: mustExist ? "false" : undefined,
    },
    body: acks.length > 0 ? JSON.stringify({ acks: acks.map((job) => job.receipt) }) : undefined,
    waitMs,
    parse: (items: (WireRecord & { receipt: string; deliveries: number })[] = [], { headers }) => ({
      jobs: items.map((item) =>
        Object.assign(decodeRecord<T>(item), { queue, receipt: item.receipt, deliveries: item.deliveries }),
      ),
      leaseMs: Number(headers["skein-lease-ms"] ?? 0),
      suspect: headers["skein-suspect"] === "true",
      created: headers["skein-created"] !== undefined,
      lostAcks: headers["skein-lost-acks"]?.split(",").flatMap((index) => acks[Number(index)] ?? []) ?? [],
    }),
  };
}

export function describeCall(queue: string): Call<QueueStatus> {
  return {
    method: "GET",
    path: `/queues/${segment(queue)}`,
    parse: ({ topics, lease, backlog }: { topics: string[]; lease: string; backlog: number }) => {
      let leaseMs = 0;
      for (const [, number, unit = ""] of lease.matchAll(/([\d.]+)(ms|s|m|h)/g)) {
        leaseMs += Number(number) * (UNIT_MS[unit] ?? 0);
      }
      return { topics, leaseMs, backlog };
    },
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
  { delayMs, dead, count }: { delayMs?: number; dead?: boolean; count?: false } = {},
): Call<J[]> {
  const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(MAX_REASON_BYTES));
  return settleCall("nack", jobs, { reason: reason.slice(0, read), delay: formatMs("delayMs", delayMs), dead, count });
}
