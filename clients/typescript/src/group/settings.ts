import { checkCount, checkFlag, checkLimit, checkOptions, checkTime, formatMs, isDate } from "../options.js";
import type { DecodeOptions } from "../records.js";

export interface RecordsOptions extends DecodeOptions {
  /**
   * Where the group starts in a partition without a committed offset. The default is "earliest". A Date selects the
   * records that were stored from then on, if the group is new to the topic.
   */
  from?: "earliest" | "latest" | Date;
  /** How long the partitions of a crashed member wait. The default and minimum is 10 seconds. */
  sessionTimeoutMs?: number;
  /** Stops the consumer. Without it, SIGINT and SIGTERM stop consume and consumeBatches. */
  signal?: AbortSignal;
}

export interface ConsumeOptions extends RecordsOptions {
  /** Partitions that are processed at once, up to 1,000. The default is 1. */
  concurrency?: number;
  /** Failures of a record after which onExhausted applies. The default is no limit. */
  maxAttempts?: number;
  /** With "stop", consume throws the handler's error and leaves the record uncommitted. The default is "dead-letter". */
  onExhausted?: "dead-letter" | "skip" | "stop";
  /** The first backoff, which doubles with each failure. The default is 100 ms. */
  retryDelayMs?: number;
  /** The longest backoff. The default is 5 seconds, or retryDelayMs if that is longer. */
  retryDelayMaxMs?: number;
  /**
   * How long a call may run. Its signal is then aborted, and it counts as a failed attempt, so the record can run
   * again while that call still does. The default is no limit.
   */
  handlerTimeoutMs?: number;
  /** How long handlers may continue after a stop. Their records are then redelivered. The default is no limit. */
  stopTimeoutMs?: number;
}

export interface ConsumeBatchesOptions extends ConsumeOptions {
  /** The largest batch, up to 10,000. The default is 500. */
  maxRecords?: number;
  /**
   * How long a partition with fewer records waits for more. The wait ends early once the member holds 16 MiB.
   * Records that still wait at a stop or a rebalance are delivered again. The default is 0.
   */
  maxWaitMs?: number;
}

/** Adds hooks to the options of a consumer. H is RecordHook or BatchHook. */
export interface HookOptions<H> {
  /** Run around each call of the handler. The first is the outermost. */
  hooks?: readonly H[];
}

/** The checked arguments of a consumer, with their defaults. */
export interface Settings extends Required<Omit<ConsumeBatchesOptions, "signal" | "stopTimeoutMs">> {
  group: string;
  topics: string[];
}

const MIN_SESSION_TIMEOUT_MS = 10_000;

function checkChoice<T extends string>(name: string, value: T, ...choices: T[]): T {
  if (!choices.includes(value)) throw new TypeError(`${name} must be one of ${choices.join(", ")}, not "${value}"`);
  return value;
}

function checkStart(from: Settings["from"]): Settings["from"] {
  if (isDate(from)) return new Date(checkTime("from", from));
  if (from === "earliest" || from === "latest") return from;
  throw new TypeError(`from must be one of earliest, latest, or a Date, not "${String(from)}"`);
}

function isName(name: unknown): boolean {
  return typeof name === "string" && name !== "";
}

export function resolveSettings(
  group: string,
  topic: string | readonly string[],
  options: ConsumeOptions & { hooks?: unknown },
  maxRecords: number,
  maxWaitMs = 0,
): Settings {
  checkOptions(
    options,
    "from",
    "sessionTimeoutMs",
    "signal",
    "concurrency",
    "maxAttempts",
    "onExhausted",
    "retryDelayMs",
    "retryDelayMaxMs",
    "stopTimeoutMs",
    "handlerTimeoutMs",
    "decode",
    "hooks",
  );
  const { sessionTimeoutMs = MIN_SESSION_TIMEOUT_MS, retryDelayMs = 100 } = options;
  const { retryDelayMaxMs = Math.max(retryDelayMs, 5000) } = options;
  const topics = [topic].flat();
  if (!isName(group)) throw new TypeError("expected the name of a group");
  if (topics.length === 0 || !topics.every(isName)) throw new TypeError("expected a topic, or an array of topics");
  const durations = { sessionTimeoutMs, retryDelayMs, retryDelayMaxMs, maxWaitMs };
  for (const [name, ms] of Object.entries(durations)) formatMs(name, ms);
  if (sessionTimeoutMs < MIN_SESSION_TIMEOUT_MS)
    throw new RangeError(`sessionTimeoutMs must be at least ${MIN_SESSION_TIMEOUT_MS}`);
  if (options.onExhausted && options.maxAttempts === undefined) throw new TypeError("onExhausted needs maxAttempts");
  return {
    group,
    topics,
    from: checkStart(options.from ?? "earliest"),
    decode: checkFlag("decode", options.decode),
    handlerTimeoutMs: checkLimit("handlerTimeoutMs", options.handlerTimeoutMs),
    sessionTimeoutMs,
    concurrency: checkCount("concurrency", options.concurrency ?? 1, 1000),
    maxAttempts: checkLimit("maxAttempts", options.maxAttempts),
    onExhausted: checkChoice("onExhausted", options.onExhausted ?? "dead-letter", "dead-letter", "skip", "stop"),
    retryDelayMs,
    retryDelayMaxMs,
    maxRecords: checkCount("maxRecords", maxRecords, 10_000),
    maxWaitMs,
  };
}
