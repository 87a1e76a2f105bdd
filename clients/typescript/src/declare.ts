// Client.declareQueue.

import type { Cluster } from "./cluster.js";
import { SkeinError } from "./errors.js";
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

export async function declareQueue(
  cluster: Cluster,
  queue: string,
  topic: Topics,
  settings: QueueSettings,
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
    lease: formatMs("leaseMs", leaseMs),
    retryDelay: formatMs("retryDelayMs", retryDelayMs),
    retryDelayMax: formatMs("retryDelayMaxMs", retryDelayMaxMs),
  };

  /** Returns the status of a success or of an expected rejection. */
  async function send(method: string, path: string, body: object, ...expected: number[]): Promise<number> {
    try {
      return await cluster.run({ method, path, body: JSON.stringify(body), parse: (_, { status }) => status });
    } catch (error) {
      if (error instanceof SkeinError && error.status && expected.includes(error.status)) return error.status;
      throw error;
    }
  }

  const path = `/queues/${segment(queue)}`;
  const topics = topicList(topic);
  const definition = { ...changes, topics };
  let status = await send("PUT", path, definition, 404, 409);
  if (status === 404) {
    for (const name of topics) await send("POST", "/topics", { name }, 409);
    status = await send("PUT", path, definition, 409);
  }
  if (status === 409) await send("PATCH", path, changes);
}
