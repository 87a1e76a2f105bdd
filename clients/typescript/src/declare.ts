// Client.declareQueue and Client.declareTopic. Many processes may declare the same object at once, so no request
// replaces a value that an earlier one has read.

import type { Cluster } from "./cluster.js";
import { compareSettings, type Difference, DIFFERENT, writeIfDifferent } from "./difference.js";
import { hasStatus, type SkeinError } from "./errors.js";
import { stringifyJSON } from "./json.js";
import { sendChange } from "./limits.js";
import { checkOptions, formatMs, segment, topicList, type Topics } from "./options.js";

/** A pause is an operator's decision. The others decide which jobs run, and in which order. */
const NEVER_RESET = ["paused", "ordering", "delays", "filter"];
/** Brokers omit these values from the description of a queue. */
const UNSET_LIMITS = { maxPerKey: 0, maxRate: "none" };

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
  /** "" drops dead jobs. A declaration applies that only to a new queue. */
  deadLetterTopic?: string;
  /** "key" runs the jobs of each key in order, and "latest" runs only its latest job. */
  ordering?: "none" | "key" | "latest";
  delays?: boolean;
  /** Required headers, such as "type=image". */
  filter?: string[];
  paused?: boolean;
}

/**
 * Like QueueSettings, but null restores a setting's default. It leaves paused, ordering, delays and filter as they
 * are. If the broker rejects a default, the setting keeps its value, with a warning.
 */
export type QueueDeclaration = { [Name in keyof QueueSettings]: QueueSettings[Name] | null };

export interface TopicSettings {
  /** For declareTopic, a minimum. */
  partitions?: number;
  /** Settings as the HTTP API names them, such as { retentionMs: "30d", cleanupPolicy: "compact" }. */
  config?: Record<string, unknown>;
}

/** The response to a declaration of an existing topic. */
interface DeclaredTopic {
  partitions: number;
  effectiveConfig: Record<string, number | string | boolean | undefined>;
  /** The settings that stay, because their declared values keep fewer records. */
  kept?: string[];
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
    return await sendChange(cluster, method, path, body);
  } catch (error) {
    if (hasStatus(error, ...expected)) return error.status;
    throw error;
  }
}

function withoutNulls(settings: object): object {
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== null));
}

type Change = (settings: object) => Promise<unknown>;
/** Resolves to the status of a success or of an expected rejection. */
type Create = (...expected: number[]) => Promise<number>;

async function createOrChange(
  cluster: Cluster,
  subject: string,
  create: Create,
  change: Change,
  settings: object,
): Promise<void> {
  const status = await create(409);
  // Status 200 says that the object exists with the settings that were sent, which excludes the null ones.
  const needsChange = status === 200 ? Object.values(settings).includes(null) : status === 409;
  if (!needsChange) return;
  try {
    await apply(cluster, subject, change, settings);
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
    // The conflict had another cause, such as the limit on topics or the cluster's feature level. This reports it.
    await create();
  }
}

/** Changes an object. A reset that the broker rejects is left out, with a warning. */
async function apply(cluster: Cluster, subject: string, change: Change, settings: object): Promise<void> {
  const resets = Object.entries(settings).filter(([, value]) => value === null);
  if (resets.length > 0) {
    const rejection = await rejectionOf(change, settings);
    if (!rejection) return;
  }
  await change(withoutNulls(settings));
  for (const [name] of resets) {
    const rejection = await rejectionOf(change, { [name]: null });
    if (rejection) cluster.warnOnce(`${subject}: ${name} keeps its value: ${rejection.message}`);
  }
}

async function rejectionOf(change: Change, settings: object): Promise<SkeinError | undefined> {
  try {
    await change(settings);
    return undefined;
  } catch (error) {
    if (hasStatus(error, 400, 409)) return error;
    throw error;
  }
}

function durationSetting(name: string, ms: number | null | undefined): string | null | undefined {
  return ms === null ? null : formatMs(name, ms);
}

export async function declareTopic(cluster: Cluster, name: string, settings: TopicSettings): Promise<void> {
  checkOptions(settings, "partitions", "config");
  const path = `/topics/${segment(name)}`;
  const { partitions } = settings;
  const config = settings.config ?? {};
  const definition = { name, partitions, config: withoutNulls(config) };
  const warnOfPartitions = (): void =>
    cluster.warnOnce(`topic ${name}: it has more than the ${partitions} declared partitions`);

  function compare(current: Required<TopicSettings>): Difference {
    const declared = partitions ?? current.partitions;
    const hasEnough = declared > 0 && current.partitions >= declared;
    if (!hasEnough) return DIFFERENT;
    if (current.partitions > declared) warnOfPartitions();
    return compareSettings(config, current.config);
  }

  /** Lets the broker decide which values stay, because an operator may raise one at any time. */
  async function change(changes: object): Promise<void> {
    const body = stringifyJSON({ partitions, config: changes, declaration: true });
    const parse = (description: DeclaredTopic): DeclaredTopic => description;
    const topic = await cluster.run({ method: "PATCH", path, body, parse });
    if (partitions !== undefined && topic.partitions > partitions) warnOfPartitions();
    for (const setting of topic.kept ?? []) {
      const value = topic.effectiveConfig[setting] ?? "its default";
      cluster.warnOnce(`topic ${name}: ${setting} stays at ${value}, because the declared value deletes records`);
    }
  }

  const create: Create = (...expected) => send(cluster, "POST", "/topics", definition, ...expected);
  const write = (): Promise<void> => createOrChange(cluster, `topic ${name}`, create, change, config);
  await writeIfDifferent(cluster, path, compare, write);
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
  const effective = Object.entries(rest).filter(([name, value]) => value !== null || !NEVER_RESET.includes(name));
  const definition = {
    ...Object.fromEntries(effective),
    lease: durationSetting("leaseMs", leaseMs),
    retryDelay: durationSetting("retryDelayMs", retryDelayMs),
    retryDelayMax: durationSetting("retryDelayMaxMs", retryDelayMaxMs),
  };
  // An existing queue keeps its dead-letter topic, which an operator may have added to save jobs.
  const dropsDeadJobs = settings.deadLetterTopic === "";
  const changes = dropsDeadJobs ? { ...definition, deadLetterTopic: undefined } : definition;

  const path = `/queues/${segment(queue)}`;
  const topics = topicList(topic);

  async function sendCreatingTopics(method: string, body: object, ...expected: number[]): Promise<number> {
    try {
      return await send(cluster, method, path, body, ...expected);
    } catch (error) {
      const lacksTopic = hasStatus(error, 404) && error.reason !== "unknown-queue";
      if (!lacksTopic) throw error;
    }
    for (const name of topics) await send(cluster, "POST", "/topics", { name }, 409);
    return send(cluster, method, path, body, ...expected);
  }

  function compare(current: { topics: string[]; deadLetterTopic?: string }): Difference {
    if (dropsDeadJobs && current.deadLetterTopic) {
      cluster.warnOnce(`queue ${queue}: it keeps its dead-letter topic, although none is declared`);
    }
    const hasTopics = topics.every((name) => current.topics.includes(name));
    return hasTopics ? compareSettings(changes, { ...UNSET_LIMITS, ...current }) : DIFFERENT;
  }

  const creation = { ...withoutNulls(definition), topics };
  const create: Create = (...expected) => sendCreatingTopics("PUT", creation, ...expected);
  const change: Change = (body) => sendCreatingTopics("PATCH", { ...body, addTopics: topics });
  const write = (): Promise<void> => createOrChange(cluster, `queue ${queue}`, create, change, changes);
  await writeIfDifferent(cluster, path, compare, write);
}
