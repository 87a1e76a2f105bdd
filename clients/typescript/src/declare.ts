// Client.declareQueue and Client.declareTopic.

import type { Cluster } from "./cluster.js";
import { SkeinError } from "./errors.js";
import { stringifyJSON } from "./json.js";
import { checkOptions, formatMs, segment, topicList, type Topics } from "./options.js";

/** A setting that is left out keeps its value, or has its default in a new queue. */
export interface QueueSettings {
  /** Where the queue starts reading a topic: "earliest", "latest" or a time. */
  from?: string;
  leaseMs?: number;
  /** 0 is unlimited. */
  maxDeliveries?: number;
  /** Open leases per partition. */
  maxLeased?: number;
  /** Running jobs with the same key, up to 256. */
  maxPerKey?: number;
  /** Deliveries of the whole queue, such as "100/1m", or "none". */
  maxRate?: string;
  /** The first backoff, which doubles with each delivery. */
  retryDelayMs?: number;
  retryDelayMaxMs?: number;
  /** "" drops dead jobs. */
  deadLetterTopic?: string;
  ordering?: "none" | "key";
  delays?: boolean;
  /** Required headers, such as "type=image". */
  filter?: string[];
  paused?: boolean;
}

/** Like QueueSettings, but null restores a setting's default. */
export type QueueDeclaration = { [Name in keyof QueueSettings]: QueueSettings[Name] | null };

export interface TopicSettings {
  partitions?: number;
  /** Settings as the HTTP API names them, such as { retentionMs: "7d" }. */
  config?: Record<string, unknown>;
}

/** Returns the status of a success or of an expected rejection. */
async function send(
  cluster: Cluster,
  method: string,
  path: string,
  body: object,
  ...expected: number[]
): Promise<number> {
  try {
    return await cluster.run({ method, path, body: stringifyJSON(body), parse: (_, { status }) => status });
  } catch (error) {
    if (error instanceof SkeinError && error.status && expected.includes(error.status)) return error.status;
    throw error;
  }
}

function withoutNulls(settings: object): object {
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== null));
}

/** Status 200 says that the object exists with the settings that were sent, which excludes the null ones. */
function needsPatch(status: number, settings: object): boolean {
  return status === 200 ? Object.values(settings).includes(null) : status === 409;
}

function durationSetting(name: string, ms: number | null | undefined): string | null | undefined {
  return ms === null ? null : formatMs(name, ms);
}

export async function declareTopic(cluster: Cluster, name: string, settings: TopicSettings): Promise<void> {
  checkOptions(settings, "partitions", "config");
  const path = `/topics/${segment(name)}`;
  const config = settings.config ?? {};
  const definition = { name, partitions: settings.partitions, config: withoutNulls(config) };
  const status = await send(cluster, "POST", "/topics", definition, 409);
  if (!needsPatch(status, config)) return;
  const patched = await send(cluster, "PATCH", path, { ...settings, config }, 404);
  // The conflict had another cause, such as the limit on topics. This reports it.
  if (patched === 404) await send(cluster, "POST", "/topics", definition);
}

export async function declareQueue(
  cluster: Cluster,
  queue: string,
  topic: Topics,
  settings: QueueDeclaration,
): Promise<void> {
  checkOptions(
    settings,
    "from",
    "leaseMs",
    "maxDeliveries",
    "maxLeased",
    "maxPerKey",
    "maxRate",
    "retryDelayMs",
    "retryDelayMaxMs",
    "deadLetterTopic",
    "ordering",
    "delays",
    "filter",
    "paused",
  );
  const { leaseMs, retryDelayMs, retryDelayMaxMs, ...rest } = settings;
  const changes = {
    ...rest,
    lease: durationSetting("leaseMs", leaseMs),
    retryDelay: durationSetting("retryDelayMs", retryDelayMs),
    retryDelayMax: durationSetting("retryDelayMaxMs", retryDelayMaxMs),
  };

  const path = `/queues/${segment(queue)}`;
  const topics = topicList(topic);

  async function sendCreatingTopics(method: string, body: object, ...expected: number[]): Promise<number> {
    const status = await send(cluster, method, path, body, 404, ...expected);
    if (status !== 404) return status;
    for (const name of topics) await send(cluster, "POST", "/topics", { name }, 409);
    return send(cluster, method, path, body, ...expected);
  }

  const status = await sendCreatingTopics("PUT", { ...withoutNulls(changes), topics }, 409);
  if (!needsPatch(status, changes)) return;
  const parse = (changed: { topics: string[] }): string[] => changed.topics;
  const current = await cluster.run({ method: "PATCH", path, body: stringifyJSON(changes), parse });
  // The list replaces the queue's, and a topic that it leaves out would lose its progress.
  const union = new Set([...current, ...topics]);
  if (union.size > current.length) await sendCreatingTopics("PATCH", { topics: [...union] });
}
