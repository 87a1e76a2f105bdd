// The requests for schedules.

import type { Call, Cluster } from "./cluster.js";
import { OutcomeUnknown } from "./errors.js";
import { listCall, optionalDate, type Part, type Wire } from "./manage.js";
import { checkOptions, formatMs, parseMs, segment } from "./options.js";
import { type Data, decodeData, decodeHeaders, encodeMessage, fromDecoded, type Message, toRaw } from "./records.js";
import type { WireData } from "./records.js";
import { type HasValue, setValue, TEXT } from "./value.js";

/** Needs either everyMs or cron. */
export interface ScheduleOptions extends Pick<Message, "key" | "headers"> {
  /** 1 second or more. */
  everyMs?: number;
  /** Five fields, or a shorthand such as "@daily". */
  cron?: string;
  /** The IANA zone of cron. The default is UTC. */
  timeZone?: string;
  /** Without it, a new schedule runs, and an existing one stays as it is. */
  paused?: boolean;
  /** Leaves out a tick while the previous job has not finished. */
  skipIfUnfinished?: boolean;
}

export interface ScheduleStatus<T = unknown> extends HasValue<T> {
  name: string;
  topic: string;
  /** The bytes of the value. It is not enumerable. */
  readonly raw: Uint8Array | null;
  key: Data;
  headers: Record<string, Data>;
  /** The value, key and headers are left out, because the caller may not read the topic. */
  redacted: boolean;
  everyMs?: number;
  cron?: string;
  timeZone?: string;
  paused: boolean;
  nextRun?: Date;
  lastRun?: Date;
  lastJobId?: string;
  /** Why the due tick is not written yet. */
  error?: string;
  skipIfUnfinished?: boolean;
  lastSkipped?: Date;
}

interface WireSchedule extends Wire<Omit<ScheduleStatus, "value" | "text" | "raw" | "key" | "headers" | "redacted">> {
  /** JSON text, like key. */
  value?: string;
  text?: boolean;
  key?: string;
  headers?: [WireData, WireData][];
  redacted?: boolean;
  every?: string;
}

function decodeSchedule<T>(item: WireSchedule): ScheduleStatus<T> {
  const { name, topic, headers = [], redacted = false, cron, timeZone, paused, lastJobId, error } = item;
  const { key, value } = fromDecoded({ key: item.key ?? "null", value: item.value ?? "null", text: item.text });
  const data = decodeData(value);
  const fields = {
    name,
    topic,
    value: null as T,
    key: decodeData(key),
    headers: Object.fromEntries(decodeHeaders(headers)),
    redacted,
    everyMs: item.every ? parseMs(item.every) : undefined,
    cron,
    timeZone,
    paused,
    nextRun: optionalDate(item.nextRun),
    lastRun: optionalDate(item.lastRun),
    lastJobId,
    error,
    skipIfUnfinished: item.skipIfUnfinished,
    lastSkipped: optionalDate(item.lastSkipped),
  };
  const schedule = Object.defineProperties(fields, { raw: { value: toRaw(data) }, text: TEXT }) as ScheduleStatus<T>;
  setValue(schedule, data);
  return schedule;
}

function pathOf(name: string): string {
  return `/schedules/${segment(name)}`;
}

export function putScheduleCall<T>(
  name: string,
  topic: string,
  value: T,
  options: ScheduleOptions,
): Call<ScheduleStatus<T>> {
  checkOptions(options, "everyMs", "cron", "timeZone", "key", "headers", "paused", "skipIfUnfinished");
  const { everyMs, cron, timeZone, key, headers, paused, skipIfUnfinished } = options;
  const record = encodeMessage({ value, key, headers });
  const every = formatMs("everyMs", everyMs);
  const body = JSON.stringify({ ...record, topic, every, cron, timeZone, paused, skipIfUnfinished });
  return { method: "PUT", path: pathOf(name), body, embeds: true, parse: decodeSchedule<T> };
}

export function getScheduleCall<T>(name: string): Call<ScheduleStatus<T>> {
  return { method: "GET", path: pathOf(name), embeds: true, parse: decodeSchedule<T> };
}

export function runScheduleCall(name: string): Call<string | undefined> {
  const parse = (result: { jobId?: string }): string | undefined => result.jobId;
  return { method: "POST", path: `${pathOf(name)}/run`, once: true, parse };
}

export function listSchedulesCall(filter: { topic?: string }): Call<Part<ScheduleStatus>> {
  checkOptions(filter, "topic");
  const query = { topic: filter.topic, limit: 100 };
  return { ...listCall("/schedules", "schedules", decodeSchedule<unknown>, query), embeds: true };
}

export async function deleteSchedule(cluster: Cluster, name: string): Promise<void> {
  try {
    await cluster.run({ method: "DELETE", path: pathOf(name), parse: () => {} });
  } catch (error) {
    const deletedByLostAttempt = error instanceof OutcomeUnknown && error.reason === "unknown-schedule";
    if (!deletedByLostAttempt) throw error;
  }
}
