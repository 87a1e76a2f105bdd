// The requests that inspect and change jobs and queues.

import type { Call } from "./cluster.js";
import { flag, listCall, optionalDate, type Part, type Wire } from "./manage.js";
import { checkOptions, formatMs, segment } from "./options.js";
import { decodeRecord, type SkeinRecord, type WireRecord } from "./records.js";

export type JobState =
  "ready" | "leased" | "waiting" | "blocked" | "held" | "acked" | "canceled" | "replaced" | "dead" | "settled";

/** Where a job last failed, as far as its worker has reported that. */
export interface JobFailure {
  worker?: string;
  /** The innermost line of the application's own code. */
  location?: string;
  /** The innermost frames, innermost first. */
  trace?: string;
}

/** A job in one queue. Of a job that was acknowledged long ago, only the state is known. */
export interface JobStatus<T = unknown> {
  id: string;
  state: JobState;
  deliveries: number;
  /** When it was stored, or the end of its delay. */
  since?: Date;
  /** When its lease or its wait ends. */
  due?: Date;
  /** Of its last failure. */
  reason?: string;
  /** The name of the worker that is running it, or has recently finished it. */
  worker?: string;
  /** When its running or recent delivery started. */
  startedAt?: Date;
  endedAt?: Date;
  failure?: JobFailure;
  /** It is dead, but its letter could not be read, so its deliveries and reason are unknown. */
  incomplete?: boolean;
  /** Set by getJob, and by listJobs with records. */
  record?: SkeinRecord<T>;
}

export interface JobFilter {
  /**
   * The default is all unfinished jobs. "retrying" selects those of them that have failed before.
   * "all" selects every job, and "recent" those whose deliveries ended last, newest first.
   */
  state?: JobState | "retrying" | "recent" | "all";
  topic?: string;
  /** Includes the records of up to 64 KiB. */
  records?: boolean;
}

export interface CancelOptions {
  /** Also cancels a running job. Its handler's signal is aborted within two seconds. */
  force?: boolean;
}

/** When the job is due. The default is now. */
export interface RetryOptions {
  delayMs?: number;
  deliverAt?: Date;
}

/** The counts of a queue's jobs. Those from acked on are totals since it was created. */
export interface QueueStatus {
  topics: string[];
  paused: boolean;
  /** Due or running. */
  backlog: number;
  leased: number;
  /** Waiting for a delay or a retry. */
  delayed: number;
  /** Unfinished, and failed before. */
  retrying: number;
  /** How long the oldest job of the backlog has been due. */
  oldestSeconds: number;
  /** Some records have not been read yet, and count as due. */
  estimated: boolean;
  acked: number;
  canceled: number;
  /** Skipped for a later job of their key. */
  replaced: number;
  dead: number;
  /** Deleted before they were finished. */
  lost: number;
}

export interface PurgeOptions {
  topic?: string;
  /** Also cancels the jobs whose delay has not ended. */
  scheduled?: boolean;
  /** Also cancels the jobs that were delivered before, or retried. */
  retrying?: boolean;
  /** Only counts. */
  dryRun?: boolean;
}

export interface PurgeResult {
  /** Canceled, or in a dry run would be. */
  purged: number;
  /** Kept, because their delay has not ended. */
  scheduled: number;
  /** Kept, because they were delivered before, or retried. */
  retrying: number;
  /** Kept, because a worker has them. */
  running: number;
}

export interface WorkerStatus {
  name: string;
  /** The jobs that it is running. */
  leased: number;
  /** When it last asked for jobs, if that was recently. */
  lastReceive?: Date;
}

interface WireJob extends Wire<Omit<JobStatus, "record">> {
  topic: string;
  partition: number;
  record?: WireRecord;
}

/** How much longer than other requests a purge may take. It reads the whole backlog. */
const PURGE_MS = 600_000;

function decodeJob<T>(item: WireJob): JobStatus<T> {
  const { id, state, deliveries, reason, worker, topic, partition } = item;
  if (typeof id !== "string") throw new Error("expected a job");
  const record = item.record && decodeRecord<T>({ ...item.record, topic, partition });
  const since = optionalDate(item.since);
  const due = optionalDate(item.due);
  const job: JobStatus<T> = { id, state, deliveries, since, due, reason, worker, record };
  if (item.startedAt) job.startedAt = new Date(item.startedAt);
  if (item.endedAt) job.endedAt = new Date(item.endedAt);
  if (item.failure) job.failure = item.failure;
  if (item.incomplete) job.incomplete = true;
  return job;
}

function jobPath(queue: string, id: string): string {
  if (typeof id !== "string") throw new TypeError(`expected a job's id, such as job.id, not ${typeof id}`);
  return `/queues/${segment(queue)}/jobs/${segment(id)}`;
}

export function getJobCall<T>(queue: string, id: string): Call<JobStatus<T>> {
  return { method: "GET", path: jobPath(queue, id), query: { raw: "true" }, parse: decodeJob<T> };
}

export function listJobsCall<T>(queue: string, filter: JobFilter): Call<Part<JobStatus<T>>> {
  checkOptions(filter, "state", "topic", "records");
  const query = { state: filter.state, topic: filter.topic, records: flag("records", filter.records), raw: "true" };
  return listCall(`/queues/${segment(queue)}/jobs`, "jobs", decodeJob<T>, query);
}

export function cancelJobCall(queue: string, id: string, options: CancelOptions): Call<JobStatus> {
  checkOptions(options, "force");
  const query = { force: flag("force", options.force) };
  return { method: "POST", path: `${jobPath(queue, id)}/cancel`, query, parse: decodeJob };
}

export function retryJobCall(queue: string, id: string, options: RetryOptions): Call<JobStatus> {
  checkOptions(options, "delayMs", "deliverAt");
  const query = { delay: formatMs("delayMs", options.delayMs), deliverAt: options.deliverAt?.toISOString() };
  return { method: "POST", path: `${jobPath(queue, id)}/retry`, query, once: true, parse: decodeJob };
}

export function queueStatusCall(queue: string): Call<QueueStatus> {
  return {
    method: "GET",
    path: `/queues/${segment(queue)}`,
    parse: (status: QueueStatus) => {
      const { topics, backlog, leased, delayed, retrying, oldestSeconds } = status;
      const { paused = false, estimated = false, acked, canceled, replaced, dead, lost } = status;
      const totals = { acked, canceled, replaced, dead, lost };
      return { topics, paused, backlog, leased, delayed, retrying, oldestSeconds, estimated, ...totals };
    },
  };
}

export function pauseCall(queue: string, paused: boolean): Call<void> {
  return { method: "PATCH", path: `/queues/${segment(queue)}`, body: JSON.stringify({ paused }), parse: () => {} };
}

export function purgeCall(queue: string, options: PurgeOptions): Call<PurgeResult> {
  checkOptions(options, "topic", "scheduled", "retrying", "dryRun");
  const { topic, scheduled, retrying, dryRun } = options;
  return {
    method: "POST",
    path: `/queues/${segment(queue)}/purge`,
    query: {
      topic,
      scheduled: flag("scheduled", scheduled),
      retrying: flag("retrying", retrying),
      dryRun: flag("dryRun", dryRun),
    },
    workMs: PURGE_MS,
    once: !dryRun,
    parse: (counts: PurgeResult) => ({
      purged: counts.purged,
      scheduled: counts.scheduled,
      retrying: counts.retrying ?? 0,
      running: counts.running,
    }),
  };
}

function decodeWorker({ name, leased, lastReceive }: Wire<WorkerStatus>): WorkerStatus {
  return { name, leased, lastReceive: optionalDate(lastReceive) };
}

export function listWorkersCall(queue: string): Call<Part<WorkerStatus>> {
  return listCall(`/queues/${segment(queue)}/workers`, "workers", decodeWorker);
}
