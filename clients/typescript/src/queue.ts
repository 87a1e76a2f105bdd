// The requests of a queue's workers.

import type { Call } from "./cluster.js";
import { host } from "./node.js";
import { formatMs, segment, topicList, type Topics } from "./options.js";
import {
  type DecodeOptions,
  decodeRecord,
  encodingQuery,
  identify,
  type Job,
  type LeasedJob,
  type WireRecord,
} from "./records.js";
import type { Trace } from "./trace.js";

const MAX_REASON_BYTES = 1024;

/** By the receipt of each running job: whether its handler's own attempt to settle it succeeded, if one has begun. */
export type Settlements = Map<string, boolean | undefined>;

/** The signal that a worker has passed to the handler of a job. */
export const handlerSignals = new WeakMap<Job, AbortSignal>();

/** Returns jobs as a list, and their queue. */
export function listJobs<J extends Job>(jobs: J | readonly J[]): [J[], string] {
  const listed = [jobs].flat() as J[];
  const queue = listed[0]?.queue;
  if (queue === undefined || listed.some((job) => job.queue !== queue)) {
    throw new TypeError("expected one or more jobs of one queue");
  }
  return [listed, queue];
}

export interface ReceiveOptions extends DecodeOptions {
  maxRecords?: number;
  waitMs?: number;
  leaseMs?: number;
}

interface Receive extends ReceiveOptions {
  /** Keeps the receive from creating the queue. */
  mustExist?: boolean;
  acks?: Job[];
}

/** The response to a receive. */
export interface Delivery<T> {
  jobs: LeasedJob<T>[];
  leaseMs: number;
  /** The only job may have crashed a worker. */
  suspect: boolean;
  /** How long a suspect runs alone, or 0 if the broker names no time. */
  turnMs: number;
  /** The queue repeats no job that has started. */
  atMostOnce: boolean;
  created: boolean;
  /** Undefined if the broker did not wait for the acks, which must then be repeated. */
  lostAcks: Job[] | undefined;
}

function lostAcks(acks: Job[], headers: Record<string, string | undefined>): Job[] | undefined {
  if (headers["preference-applied"] === "respond-async") return undefined;
  return headers["skein-lost-acks"]?.split(",").flatMap((index) => acks[Number(index)] ?? []) ?? [];
}

export function receiveCall<T>(queue: string, topic: Topics, options: Receive): Call<Delivery<T>> {
  const { maxRecords = 1, waitMs = 0, leaseMs, mustExist, decode, acks = [] } = options;
  return {
    method: "POST",
    path: `/queues/${segment(queue)}/receive`,
    query: {
      topic: topicList(topic),
      ...encodingQuery(decode),
      maxRecords,
      wait: formatMs("waitMs", waitMs),
      lease: formatMs("leaseMs", leaseMs),
      create: mustExist ? "false" : undefined,
    },
    // Slow acks then hold back no job. In a browser, the header would need the approval of a preflight.
    headers: acks.length > 0 && host.process?.pid ? { Prefer: "respond-async" } : undefined,
    body: acks.length > 0 ? JSON.stringify({ acks: acks.map((job) => job.receipt) }) : undefined,
    waitMs,
    namesWorker: true,
    parse: (items: (WireRecord & { receipt: string; deliveries: number })[] = [], { headers }) => ({
      jobs: items.map((item) => {
        const record = decodeRecord<T>(item, decode);
        const job = Object.assign(record, { queue, receipt: item.receipt, deliveries: item.deliveries });
        return identify(job, item.timestamp);
      }),
      leaseMs: Number(headers["skein-lease-ms"] ?? 0),
      suspect: headers["skein-suspect"] === "true",
      turnMs: Number(headers["skein-suspect-ms"] ?? 0),
      atMostOnce: headers["skein-at-most-once"] === "true",
      created: headers["skein-created"] !== undefined,
      lostAcks: lostAcks(acks, headers),
    }),
  };
}

export function backlogCall(queue: string): Call<number> {
  return { method: "GET", path: `/queues/${segment(queue)}`, parse: ({ backlog }: { backlog: number }) => backlog };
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

export function extensionFields(leaseMs: number, started: boolean): object {
  return { lease: formatMs("leaseMs", leaseMs), started: started ? undefined : false };
}

export function truncateReason(reason: string): string {
  const { read } = new TextEncoder().encodeInto(reason, new Uint8Array(MAX_REASON_BYTES));
  return reason.slice(0, read);
}

export function nackCall<J extends Job>(
  jobs: J | readonly J[],
  reason: string,
  { delayMs, dead, count, location, trace }: { delayMs?: number; dead?: boolean; count?: false } & Trace = {},
): Call<J[]> {
  const delay = formatMs("delayMs", delayMs);
  return settleCall("nack", jobs, { reason: truncateReason(reason), delay, dead, count, location, trace });
}
