// Listing, grouping, retrying and discarding the dead letters of a queue.

import type { Call, Cluster } from "./cluster.js";
import { OutcomeUnknown, SkeinError } from "./errors.js";
import type { JobFailure } from "./jobs.js";
import { flag, listCall, paginate, type Part, type Wire } from "./manage.js";
import { checkOptions, segment } from "./options.js";
import { decodeRecord, type SkeinRecord, type WireRecord } from "./records.js";

/** A job that its queue gave up on, and that has been neither retried nor discarded since. */
export interface DeadJob<T = unknown> extends SkeinRecord<T> {
  id: string;
  deliveries: number;
  /** The reason of its last failure. */
  error: string;
  /** The error without its traceback, and with * for ids and numbers. */
  errorGroup: string;
  failure?: JobFailure;
  diedAt: Date;
  /** If not 0, the key, headers and value are left out, and have this size. */
  omittedBytes: number;
}

export interface DeadLetterFilter {
  /** 1 to 1,000 job ids. */
  ids?: readonly string[];
  /** An error group, or any error in it. */
  error?: string;
  /** The location of a group or a failure. */
  location?: string;
}

export interface GroupDeadLettersOptions {
  /** Also separates the lines of code at which the jobs failed. */
  byLocation?: boolean;
}

/** The dead jobs whose errors differ only in tracebacks, ids and numbers. */
export interface ErrorGroup {
  error: string;
  /** Set with byLocation. */
  location?: string;
  count: number;
  firstAt: Date;
  lastAt: Date;
}

/** Needs ids, error, location or all. */
export interface DiscardDeadLettersOptions extends DeadLetterFilter {
  all?: boolean;
  /** Only counts. */
  dryRun?: boolean;
}

export interface RetryDeadLettersOptions extends DiscardDeadLettersOptions {
  /** Appends a copy of each job whose record is gone. Every queue and group on its topic receives the copy. */
  produce?: boolean;
}

/** What an action has done, or in a dry run would do. */
export interface DeadLetterResult {
  /** The sum of the others. */
  matched: number;
  retried: number;
  /** Appended as copies. */
  produced: number;
  /** Acknowledged or canceled since they died, so they do not run again. */
  finished: number;
  discarded: number;
  /** Cannot be retried, usually because their records are gone. They stay dead. */
  skipped: number;
}

type WireLetter = WireRecord & Wire<Omit<DeadJob, keyof SkeinRecord>>;

/** How much longer than others these requests may take. They read the dead-letter topic. */
const WORK_MS = 30_000;

function pathOf(queue: string): string {
  return `/queues/${segment(queue)}/dead-letters`;
}

/** Rejects an empty list, which would otherwise select more than no job. */
function idList(ids: readonly string[] | undefined): string[] | undefined {
  if (ids === undefined) return undefined;
  if (!Array.isArray(ids) || ids.length === 0) throw new TypeError("ids must be an array with at least one id");
  return [...ids];
}

function decodeLetter<T>(item: WireLetter): DeadJob<T> {
  const { id, deliveries, error, errorGroup, omittedBytes = 0 } = item;
  const diedAt = new Date(item.diedAt);
  const failure = item.failure && { failure: item.failure };
  return Object.assign(decodeRecord<T>(item), { id, deliveries, error, errorGroup, diedAt, omittedBytes, ...failure });
}

export function listDeadLettersCall<T>(queue: string, filter: DeadLetterFilter): Call<Part<DeadJob<T>>> {
  checkOptions(filter, "ids", "error", "location");
  const query = { id: idList(filter.ids), error: filter.error, location: filter.location, raw: "true" };
  return { ...listCall(pathOf(queue), "letters", decodeLetter<T>, query), workMs: WORK_MS };
}

function decodeGroup({ error, location, count, firstAt, lastAt }: Wire<ErrorGroup>): ErrorGroup {
  const group = { error, count, firstAt: new Date(firstAt), lastAt: new Date(lastAt) };
  return location ? { ...group, location } : group;
}

export async function groupDeadLetters(cluster: Cluster, queue: string, byLocation?: boolean): Promise<ErrorGroup[]> {
  const query = { byLocation: flag("byLocation", byLocation) };
  const call = { ...listCall(`${pathOf(queue)}/errors`, "errors", decodeGroup, query), workMs: WORK_MS };
  const groups = new Map<string, ErrorGroup>();
  for await (const part of paginate(cluster, call)) {
    const key = JSON.stringify([part.error, part.location]);
    const group = groups.get(key);
    if (!group) {
      groups.set(key, part);
      continue;
    }
    group.count += part.count;
    if (part.firstAt < group.firstAt) group.firstAt = part.firstAt;
    if (part.lastAt > group.lastAt) group.lastAt = part.lastAt;
  }
  return [...groups.values()].sort((a, b) => b.count - a.count);
}

export async function resolveDeadLetters(
  cluster: Cluster,
  action: "retry" | "discard",
  queue: string,
  options: RetryDeadLettersOptions,
): Promise<DeadLetterResult> {
  const { ids, error, location, all, dryRun, produce } = options;
  const call: Call<Part<DeadLetterResult>> = {
    method: "POST",
    path: `${pathOf(queue)}/${action}`,
    query: { all: flag("all", all), dryRun: flag("dryRun", dryRun), produce: flag("produce", produce) },
    body: JSON.stringify({ ids: idList(ids), error, location }),
    workMs: WORK_MS,
    once: !dryRun,
    parse: (counts: DeadLetterResult & { next?: string }) => ({ items: [counts], next: counts.next }),
  };
  const sum: DeadLetterResult = { matched: 0, retried: 0, produced: 0, finished: 0, discarded: 0, skipped: 0 };
  try {
    for await (const counts of paginate(cluster, call)) {
      for (const name of Object.keys(sum) as (keyof DeadLetterResult)[]) sum[name] += counts[name];
    }
  } catch (cause) {
    const hadEffect = sum.matched > 0 && !dryRun;
    if (!hadEffect || !(cause instanceof SkeinError)) throw cause;
    const { status, reason, transient, message } = cause;
    const text = `stopped after ${sum.matched} dead letters: ${message}`;
    throw new OutcomeUnknown(text, { status, reason, transient, cause });
  }
  return sum;
}
