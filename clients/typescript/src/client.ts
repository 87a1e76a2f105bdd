import { activityCall, type QueueActivity } from "./activity.js";
import { type Call, type ClientOptions, Cluster, sleep } from "./cluster.js";
import * as dead from "./dead-letters.js";
import { declareQueue, declareTopic, type QueueDeclaration, type TopicSettings } from "./declare.js";
import { SkeinError } from "./errors.js";
import { consume, iterate } from "./group/consume.js";
import { ConsumedRecord, type GroupRecord } from "./group/record.js";
import {
  type ConsumeBatchesOptions,
  type ConsumeOptions,
  type HookOptions,
  type RecordsOptions,
  resolveSettings,
} from "./group/settings.js";
import type { BatchHandler, RecordHandler } from "./group/turn.js";
import { type BatchHook, type RecordHook, withHooks } from "./hooks.js";
import { LONG_POLL_MS } from "./http.js";
import * as admin from "./jobs.js";
import { printable, randomId, stringifyJSON } from "./json.js";
import { LateReceives } from "./late.js";
import { Lifetime } from "./lifetime.js";
import { paginate } from "./manage.js";
import { checkHandler, checkOptions, formatMs, segment, type Topics, trimKey } from "./options.js";
import { openOutput, type Output, type OutputState, watchOutput } from "./output.js";
import { listJobs, nackCall, receiveCall, type ReceiveOptions, settleCall, type Settlements } from "./queue.js";
import { decodePosition, decodeRecord, encodeKeyedMessage, encodeMessage, encodingQuery, toBytes } from "./records.js";
import type { DecodeOptions, Job, KeyedMessage, LeasedJob, Message, Page, Produced, SkeinRecord } from "./records.js";
import type { WirePosition, WireRecord } from "./records.js";
import * as schedules from "./schedules.js";
import { stream, type StreamOptions } from "./stream.js";
import { waitJob, type WaitOptions } from "./wait.js";
import { type Handler, Worker, type WorkOptions } from "./worker.js";

/** Has the broker check JSON against a schema of its registry, and store it in that schema's encoding. */
export interface SchemaOptions {
  /** An id of the subject TOPIC-value, or "latest". In a transaction, "TOPIC:ID" applies to that topic alone. */
  schema?: string | number;
  /** The same for keys, and the subject TOPIC-key. A key can then be any JSON. */
  keySchema?: string | number;
  /** Selects a Protobuf message other than the schema's first. */
  protoMessage?: string;
  keyProtoMessage?: string;
}

type WithKeySchema = Required<Pick<SchemaOptions, "keySchema">>;

export interface BatchOptions extends SchemaOptions {
  partition?: number;
  /** How long queues hold the records back. */
  delayMs?: number;
  deliverAt?: Date;
  /** Identifies repetitions of the write. The default is random. */
  idempotencyKey?: string;
}

export interface ProduceOptions extends BatchOptions, Pick<Message, "key" | "headers" | "timestamp"> {}

type KeyedProduceOptions = Omit<ProduceOptions, "key"> & Pick<KeyedMessage, "key"> & WithKeySchema;

export interface TransactOptions extends SchemaOptions {
  /** Up to 500 jobs of one queue to acknowledge. */
  ack?: Job | readonly Job[];
  idempotencyKey?: string;
}

export interface GroupTransactOptions extends SchemaOptions {
  /** The record or batch that a consumer's handler is processing. */
  ack: GroupRecord | readonly GroupRecord[];
  idempotencyKey?: string;
}

/**
 * The job id of each message of a transaction. An id is undefined if its partition is unavailable, in which case the
 * cluster writes the message later.
 */
export type JobIds = (string | undefined)[];

export interface NackOptions {
  /** Replaces the queue's backoff. */
  delayMs?: number;
  reason?: string;
  /** Dead-letters the jobs at once. */
  dead?: boolean;
}

export interface ReadOptions extends DecodeOptions {
  /** The default is the oldest record. One that is out of range has status 416. */
  offset?: bigint | number;
  maxRecords?: number;
  waitMs?: number;
  /** From an earlier page. The read fails if the topic has been recreated since. */
  topicId?: string;
  signal?: AbortSignal;
}

interface WirePage {
  records: WireRecord[];
  next: number | bigint;
  highWatermark: number | bigint;
  damaged: { from: number | bigint; to: number | bigint }[];
}

const RECORDS = { "Content-Type": "application/vnd.skein.records+json" };
const SCHEMA_OPTIONS = ["schema", "keySchema", "protoMessage", "keyProtoMessage"] as const;
const BATCH_OPTIONS = ["partition", "delayMs", "deliverAt", "idempotencyKey", ...SCHEMA_OPTIONS] as const;

/** Returns the query parameters for the schema options, or undefined if there are none. */
function schemaQuery(options: SchemaOptions): Call<unknown>["query"] {
  const given = SCHEMA_OPTIONS.filter((name) => options[name] !== undefined);
  for (const name of given) {
    const value = options[name];
    // A blank one would store the records unchecked.
    const isValid = typeof value === "string" ? value.trim() !== "" : Number.isInteger(value);
    if (!isValid) throw new TypeError(`${name} must be a name or an id, not "${String(value)}"`);
  }
  return given.length > 0 ? Object.fromEntries(given.map((name) => [name, options[name]])) : undefined;
}

/** Returns the body of a write. withTopics names each record's topic, as a transaction needs. */
function encodeBody(messages: readonly KeyedMessage[], { keySchema }: SchemaOptions, withTopics: boolean): string {
  const records = messages.map((message) => {
    const record = keySchema === undefined ? encodeMessage(message as Message) : encodeKeyedMessage(message);
    return withTopics ? { ...record, topic: message.topic } : record;
  });
  return keySchema === undefined ? JSON.stringify(records) : stringifyJSON(records);
}

function keyText(key: unknown): string {
  const bytes = toBytes(key);
  return bytes ? new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes) : stringifyJSON(key);
}

/** Returns what orders a call among the others for its topic: each record's key, or else its chosen partition. */
function orderKeys(messages: readonly KeyedMessage[], partition: number | undefined): string[] {
  const keys: string[] = [];
  for (const { key } of messages) {
    if (typeof key === "string") keys.push(`key ${key}`);
    else if (key !== undefined && key !== null) keys.push(`key ${keyText(key)}`);
    else if (partition !== undefined && partition !== null) keys.push(`partition ${partition}`);
  }
  return keys.length > 1 ? [...new Set(keys)] : keys;
}

function produceCall(topic: string, messages: readonly KeyedMessage[], options: BatchOptions): Call<Produced[]> {
  const body = encodeBody(messages, options, false);
  const count = messages.length;
  const schemas = schemaQuery(options);
  if (options.schema !== undefined && messages.some(({ value }) => toBytes(value))) {
    throw new TypeError("with schema, the value must be JSON, not bytes");
  }
  const { partition, delayMs } = options;
  // Brokers tell a generated key from a chosen one by its prefix.
  const idempotencyKey = options.idempotencyKey ?? `skein-${randomId()}`;
  const delay = formatMs("delayMs", delayMs);
  const deliverAt = options.deliverAt?.toISOString();
  const path = `/topic/${segment(topic)}`;
  const fields = { idempotencyKey: trimKey(idempotencyKey), partition, delay, deliverAt };
  const element = { body, records: count, fields };
  // JSON would turn NaN into null, which means any partition. A shared request has no schemas.
  const plainPartition = partition === undefined || Number.isInteger(partition);
  return {
    method: "POST",
    path: `${path}/messages`,
    query: { partition, delay, deliverAt, ...schemas },
    headers: RECORDS,
    body,
    idempotencyKey,
    sharedPath: `${path}/writes`,
    element: plainPartition && !schemas ? element : undefined,
    orderKeys: orderKeys(messages, partition),
    parse: (positions: WirePosition[]) => {
      if (positions.length !== count) throw new Error("expected a position for each record");
      return positions.map((position) => decodePosition(topic, position));
    },
  };
}

function transactCall(
  messages: readonly KeyedMessage[],
  options: SchemaOptions,
  idempotencyKey: string | undefined,
): Call<JobIds> {
  const body = encodeBody(messages, options, true);
  if (messages.some((message) => !message.topic)) throw new TypeError("each message of a transaction needs a topic");
  return {
    method: "POST",
    path: "/transactions",
    headers: RECORDS,
    query: schemaQuery(options),
    body: messages.length > 0 ? body : undefined,
    idempotencyKey,
    parse: ({ status, jobIds }: { status: string; jobIds?: (string | null)[] }) => {
      if (status !== "committed" && status !== "pending") throw new Error("unknown transaction status");
      return messages.map((_, i) => jobIds?.[i] ?? undefined);
    },
  };
}

function acksRecords(options: TransactOptions | GroupTransactOptions): options is GroupTransactOptions {
  const first = Object([options.ack].flat()[0]) as object;
  return "group" in first && !("receipt" in first);
}

function readCall<T>(topic: string, partition: number, options: ReadOptions): Call<Page<T>> {
  checkOptions(options, "offset", "maxRecords", "waitMs", "topicId", "signal", "decode");
  const { offset, maxRecords, waitMs, topicId, signal, decode } = options;
  if (typeof offset === "number" && !Number.isSafeInteger(offset))
    throw new RangeError("offset must be a safe integer or a bigint");
  return {
    method: "GET",
    path: `/topic/${segment(topic)}/partitions/${segment(String(partition))}/records`,
    query: { ...encodingQuery(decode), offset, maxRecords, wait: formatMs("waitMs", waitMs), topicId },
    waitMs,
    signal,
    parse: (page: WirePage, response) =>
      printable({
        records: page.records.map((record) => decodeRecord<T>({ ...record, topic, partition }, decode)),
        next: BigInt(page.next),
        highWatermark: BigInt(page.highWatermark),
        damaged: page.damaged.map((run) => ({ from: BigInt(run.from), to: BigInt(run.to) })),
        topicId: response.headers["skein-topic-id"] ?? "",
      }),
  };
}

/** A client for one cluster. It holds nothing that needs closing. */
export class Client {
  readonly #cluster: Cluster;
  readonly #settlements: Settlements = new Map();

  /** url is one or more brokers, as an array or separated by commas. */
  constructor(url: string | readonly string[] = "http://127.0.0.1:9250", options: ClientOptions = {}) {
    this.#cluster = new Cluster(url, options);
  }

  /**
   * Stores a record once, and resolves when a quorum has it. Bytes are stored as they are, null as no
   * value, and anything else as JSON. Calls with the same key are stored in the order in which they were made.
   * Throws NotWritten or OutcomeUnknown.
   */
  async produce(topic: string, value: unknown, options: ProduceOptions | KeyedProduceOptions = {}): Promise<Produced> {
    checkOptions(options, "key", "headers", "timestamp", ...BATCH_OPTIONS);
    const message = { value, key: options.key, headers: options.headers, timestamp: options.timestamp };
    const positions = await this.#cluster.run(produceCall(topic, [message], options));
    return positions[0] as Produced;
  }

  /** With keySchema, a key can be any JSON. */
  produceBatch(
    topic: string,
    messages: readonly KeyedMessage[],
    options: BatchOptions & WithKeySchema,
  ): Promise<Produced[]>;
  /** Like produce, for several records in one request of up to 16 MiB. */
  produceBatch(topic: string, messages: readonly Message[], options?: BatchOptions): Promise<Produced[]>;
  async produceBatch(
    topic: string,
    messages: readonly KeyedMessage[],
    options: BatchOptions = {},
  ): Promise<Produced[]> {
    checkOptions(options, ...BATCH_OPTIONS);
    if (messages.some((message) => (message.topic ?? topic) !== topic)) {
      throw new TypeError(`a message for another topic is in a batch for "${topic}"`);
    }
    if (messages.length === 0) return [];
    return this.#cluster.run(produceCall(topic, messages, options));
  }

  /** With keySchema, a key can be any JSON. */
  transact<R extends JobIds | void = JobIds>(
    messages: readonly (KeyedMessage & { topic: string })[],
    options: (TransactOptions | GroupTransactOptions) & WithKeySchema,
  ): Promise<R>;
  /**
   * Writes the messages and acknowledges the jobs, or commits a consumer's records, exactly once, or does neither.
   * It resolves to the messages' job ids. R lets a function that is declared as `Promise<void>` return the call.
   */
  transact<R extends JobIds | void = JobIds>(
    messages: readonly (Message & { topic: string })[],
    options?: TransactOptions | GroupTransactOptions,
  ): Promise<R>;
  async transact(
    messages: readonly (KeyedMessage & { topic: string })[],
    options: TransactOptions | GroupTransactOptions = {},
  ): Promise<JobIds> {
    checkOptions(options, "ack", "idempotencyKey", ...SCHEMA_OPTIONS);
    if (acksRecords(options)) {
      let ids: JobIds = [];
      await ConsumedRecord.transact([options.ack].flat(), async (ack) => {
        const call = transactCall(messages, options, options.idempotencyKey ?? undefined);
        ids = await this.#cluster.run({ ...call, query: { ...call.query, ...ack } });
      });
      return ids;
    }
    const [jobs, queue] = "ack" in options ? listJobs(options.ack ?? []) : [[], undefined];
    this.#mark(jobs, false);
    const idempotencyKey = options.idempotencyKey ?? (queue ? undefined : randomId()); // or the receipts identify it
    const call = transactCall(messages, options, idempotencyKey);
    const receipts = jobs.map((job) => job.receipt);
    // They go in the body, because proxies limit the length of a URL.
    if (receipts.length > 0) call.body = `${JSON.stringify({ receipts })}\n${call.body ?? ""}`;
    call.query = { ...call.query, queue };
    const ids = await this.#cluster.run(call);
    this.#mark(jobs, true);
    return ids;
  }

  /** Keeps work from acknowledging jobs that their handler has tried to settle. */
  #mark(jobs: readonly Job[], settled: boolean): void {
    for (const { receipt } of jobs) {
      if (this.#settlements.has(receipt)) this.#settlements.set(receipt, this.#settlements.get(receipt) || settled);
    }
  }

  /**
   * Calls handler for each job, and extends the job's lease meanwhile. Returning acknowledges the job.
   * An exception retries it after the queue's backoff; see also DeadLetter, RetryLater, Postpone and BackOff.
   *
   * topic can be an array of up to eight, highest priority first. A topic's jobs then start only while the
   * earlier topics have none.
   *
   * Once stopped, work finishes the running jobs and resolves. It waits through outages, and throws
   * errors that would persist, such as 403. It also throws once 100 handlers have ignored their signal.
   */
  async work<T = unknown>(
    queue: string,
    topic: Topics,
    handler: Handler<T, LeasedJob<T>>,
    options: WorkOptions = {},
  ): Promise<void> {
    await new Worker(this.#cluster, this.#settlements, queue, topic, handler, options).run();
  }

  /**
   * Returns a running job's output, whose text starts with what its earlier attempts wrote. The text is stored in
   * topic, with the job's id as the key. Throws LeaseLost if the job has finished, as by a cancel, or work loses its
   * lease. A job that runs again after its commit starts with an empty text.
   */
  async openOutput(topic: string, job: LeasedJob): Promise<Output> {
    return openOutput(this, this.#cluster, topic, job);
  }

  /**
   * Yields the whole text of a job's output whenever it has grown, or the job has ended. The iteration ends
   * once no record has followed a result for two seconds. A feed token for the job's id is enough for it.
   */
  watchOutput(topic: string, id: string, options: { signal?: AbortSignal } = {}): AsyncGenerator<OutputState> {
    return watchOutput(this.#cluster, topic, id, options);
  }

  /**
   * Joins a consumer group, and calls handler for the records of each assigned partition in order. Returning
   * commits the record. After an exception, the record is retried while its partition waits; see also Skip,
   * DeadLetter, RetryLater and Postpone. It stops and waits through outages as work does.
   */
  async consume<T = unknown>(
    group: string,
    topic: string | readonly string[],
    handler: RecordHandler<T>,
    options: ConsumeOptions & HookOptions<RecordHook> = {},
  ): Promise<void> {
    checkHandler(handler);
    const settings = resolveSettings(group, topic, options, 1);
    const handle = withHooks<GroupRecord<T>>(handler, options.hooks);
    const handleOne: BatchHandler<T> = (records, signal) => handle(records[0] as GroupRecord<T>, signal);
    await consume(this.#cluster, settings, new Lifetime(options), handleOne);
  }

  /**
   * Like consume, with consecutive records of one partition in each call. A batch is retried as a whole. Before
   * it would be skipped or dead-lettered, its records are tried one by one.
   */
  async consumeBatches<T = unknown>(
    group: string,
    topic: string | readonly string[],
    handler: BatchHandler<T>,
    options: ConsumeBatchesOptions & HookOptions<BatchHook> = {},
  ): Promise<void> {
    checkHandler(handler);
    const { maxRecords = 500, maxWaitMs, ...rest } = options;
    const handle = withHooks<GroupRecord<T>[]>(handler, options.hooks);
    const settings = resolveSettings(group, topic, rest, maxRecords, maxWaitMs);
    await consume(this.#cluster, settings, new Lifetime(options), handle);
  }

  /**
   * Yields records as a member of a consumer group. A record is finished when the loop asks for the next, so
   * after a break or an exception it is redelivered. Aborting signal ends the loop without a repetition.
   */
  records<T = unknown>(
    group: string,
    topic: string | readonly string[],
    options: RecordsOptions = {},
  ): AsyncGenerator<GroupRecord<T>> {
    return iterate<T>(this.#cluster, group, topic, options);
  }

  /**
   * Creates a queue, or adds the topics to an existing queue and changes the given settings. A missing topic is
   * created with the defaults. Changing delays or filter fails with status 409, and so does changing ordering, unless
   * nobody has chosen one and the queue has no unfinished job.
   * If nothing differs, the caller needs only the permission to describe the queue.
   */
  async declareQueue(queue: string, topic: Topics, settings: QueueDeclaration = {}): Promise<void> {
    await declareQueue(this.#cluster, queue, topic, settings);
  }

  /** Leases jobs, for a caller that settles them itself. */
  async receive<T = unknown>(queue: string, topic: Topics, options: ReceiveOptions = {}): Promise<LeasedJob<T>[]> {
    checkOptions(options, "maxRecords", "waitMs", "leaseMs", "decode");
    const late = new LateReceives(this.#cluster);
    const { jobs } = await this.#cluster.run(late.watch(receiveCall<T>(queue, topic, options)));
    const onlySeemedEmpty = jobs.length === 0 && (await late.wait());
    return onlySeemedEmpty ? this.receive(queue, topic, { ...options, waitMs: 0 }) : jobs;
  }

  /** Acknowledges jobs. Returns those whose lease was lost, or throws LeaseLost if all were. */
  async ack<J extends Job>(jobs: J | readonly J[]): Promise<J[]> {
    const [listed] = listJobs(jobs);
    this.#mark(listed, false);
    const lost = await this.#cluster.run(settleCall("ack", listed));
    this.#mark(listed, true);
    return lost;
  }

  /** Retries or dead-letters jobs. Lost leases are reported as by ack. */
  async nack<J extends Job>(jobs: J | readonly J[], options: NackOptions = {}): Promise<J[]> {
    checkOptions(options, "delayMs", "reason", "dead");
    const [listed] = listJobs(jobs);
    this.#mark(listed, false);
    const lost = await this.#cluster.run(nackCall(listed, options.reason ?? "", options));
    this.#mark(listed, true);
    return lost;
  }

  /** Makes leases end this long from now. Lost leases are reported as by ack. */
  async extend<J extends Job>(jobs: J | readonly J[], leaseMs?: number): Promise<J[]> {
    return this.#cluster.run(settleCall("extend", jobs, { lease: formatMs("leaseMs", leaseMs) }));
  }

  /** Returns a job with its record, or throws UnknownJob. A deleted record has status 410. */
  async getJob<T = unknown>(queue: string, id: string): Promise<admin.JobStatus<T>> {
    return this.#cluster.run(admin.getJobCall<T>(queue, id));
  }

  /**
   * Like getJob, but waits until the job has finished, also through outages. Its state is then "acked", "dead",
   * "canceled", "replaced" or "settled".
   */
  async waitJob<T = unknown>(queue: string, id: string, options: WaitOptions = {}): Promise<admin.JobStatus<T>> {
    return waitJob<T>(this.#cluster, queue, id, options);
  }

  /** Yields jobs by topic, partition and offset. It fetches them a page at a time, so it is not a snapshot. */
  listJobs<T = unknown>(queue: string, filter: admin.JobFilter = {}): AsyncGenerator<admin.JobStatus<T>> {
    return paginate(this.#cluster, admin.listJobsCall<T>(queue, filter));
  }

  /** Keeps a job from running, or throws UnknownJob, JobRunning or JobFinished. */
  async cancelJob(queue: string, id: string, options: admin.CancelOptions = {}): Promise<admin.JobStatus> {
    return this.#cluster.run(admin.cancelJobCall(queue, id, options));
  }

  /**
   * Runs a job now or at another time, even a finished one. Throws UnknownJob or JobRunning. A request whose outcome
   * is unknown is not repeated, because the job could then run twice. After OutcomeUnknown, check the job's state.
   */
  async retryJob(queue: string, id: string, options: admin.RetryOptions = {}): Promise<admin.JobStatus> {
    return this.#cluster.run(admin.retryJobCall(queue, id, options));
  }

  /** Counts the jobs of a queue. */
  async describeQueue(queue: string): Promise<admin.QueueStatus> {
    return this.#cluster.run(admin.queueStatusCall(queue));
  }

  /** Stops a queue's deliveries. Running jobs continue, and producers are not affected. */
  async pauseQueue(queue: string): Promise<void> {
    await this.#cluster.run(admin.pauseCall(queue, true));
  }

  /** Undoes pauseQueue. */
  async resumeQueue(queue: string): Promise<void> {
    await this.#cluster.run(admin.pauseCall(queue, false));
  }

  /**
   * Cancels the jobs that are due for their first delivery. It reads the whole backlog, and waits up to ten minutes
   * for that. After OutcomeUnknown, some may be canceled. It is not repeated then, because it would cancel newer ones.
   */
  async purgeQueue(queue: string, options: admin.PurgeOptions = {}): Promise<admin.PurgeResult> {
    return this.#cluster.run(admin.purgeCall(queue, options));
  }

  /** Returns a queue's throughput and timings for the last hour. */
  async getQueueActivity(queue: string): Promise<QueueActivity> {
    return this.#cluster.run(activityCall(queue));
  }

  /** Returns the workers that have jobs, or have asked for some in the last 30 seconds. */
  async listWorkers(queue: string): Promise<admin.WorkerStatus[]> {
    const { items } = await this.#cluster.run(admin.listWorkersCall(queue));
    return items;
  }

  /** Yields the dead jobs of a queue. */
  listDeadLetters<T = unknown>(queue: string, filter: dead.DeadLetterFilter = {}): AsyncGenerator<dead.DeadJob<T>> {
    return paginate(this.#cluster, dead.listDeadLettersCall<T>(queue, filter));
  }

  /** Counts a queue's dead jobs by error, largest group first. Beyond 1,000 groups, the counts are lower bounds. */
  async groupDeadLetters(queue: string, options: dead.GroupDeadLettersOptions = {}): Promise<dead.ErrorGroup[]> {
    checkOptions(options, "byLocation");
    return dead.groupDeadLetters(this.#cluster, queue, options.byLocation);
  }

  /** Runs dead jobs again. After OutcomeUnknown, the action may be partly done. Calling it again loses no job. */
  async retryDeadLetters(queue: string, options: dead.RetryDeadLettersOptions): Promise<dead.DeadLetterResult> {
    checkOptions(options, "ids", "error", "location", "all", "dryRun", "produce");
    return dead.resolveDeadLetters(this.#cluster, "retry", queue, options);
  }

  /** Like retryDeadLetters, but closes the letters without running their jobs. */
  async discardDeadLetters(queue: string, options: dead.DiscardDeadLettersOptions): Promise<dead.DeadLetterResult> {
    checkOptions(options, "ids", "error", "location", "all", "dryRun");
    return dead.resolveDeadLetters(this.#cluster, "discard", queue, options);
  }

  /**
   * Has the cluster produce a value at an interval, or by a cron expression. Repeating it changes nothing, so every
   * replica of an application can call it when it starts.
   */
  async putSchedule<T>(
    name: string,
    topic: string,
    value: T,
    options: schedules.ScheduleOptions,
  ): Promise<schedules.ScheduleStatus<T>> {
    return this.#cluster.run(schedules.putScheduleCall(name, topic, value, options));
  }

  /** Returns a schedule with its last and next runs, or throws UnknownSchedule. */
  async getSchedule<T = unknown>(name: string): Promise<schedules.ScheduleStatus<T>> {
    return this.#cluster.run(schedules.getScheduleCall<T>(name));
  }

  /** Yields the schedules by name. */
  listSchedules(filter: { topic?: string } = {}): AsyncGenerator<schedules.ScheduleStatus> {
    return paginate(this.#cluster, schedules.listSchedulesCall(filter));
  }

  /**
   * Writes a schedule's record now, even during a pause, or throws UnknownSchedule. Returns the job's id, unless the
   * cluster has stored the request but not yet the record. A request whose outcome is unknown is not repeated.
   */
  async runSchedule(name: string): Promise<string | undefined> {
    return this.#cluster.run(schedules.runScheduleCall(name));
  }

  /** Deletes a schedule, or throws UnknownSchedule. */
  async deleteSchedule(name: string): Promise<void> {
    await schedules.deleteSchedule(this.#cluster, name);
  }

  /** Reads a page of a partition. */
  async read<T = unknown>(topic: string, partition: number, options: ReadOptions = {}): Promise<Page<T>> {
    return this.#cluster.run(readCall<T>(topic, partition, options));
  }

  /**
   * Like read, but yields records until signal is aborted, also through outages. It throws if retention
   * overtakes it or the topic is recreated, and warns about damaged offsets.
   */
  async *follow<T = unknown>(
    topic: string,
    partition: number,
    options: Pick<ReadOptions, "offset" | "topicId" | "signal" | "decode"> = {},
  ): AsyncGenerator<SkeinRecord<T>> {
    const next: ReadOptions = { ...options, waitMs: LONG_POLL_MS };
    while (!options.signal?.aborted) {
      let page: Page<T>;
      try {
        page = await this.#cluster.run({ ...readCall<T>(topic, partition, next), inLoop: true });
      } catch (error) {
        if (options.signal?.aborted) return;
        if (!(error instanceof SkeinError && error.transient)) throw error;
        this.#cluster.warn(`retrying: ${error.message}`);
        await sleep(1000, options.signal);
        continue;
      }
      for (const { from, to } of page.damaged)
        this.#cluster.warn(`${topic}/${partition}: skipped damaged offsets ${from} to ${to - 1n}`);
      Object.assign(next, { offset: page.next, topicId: page.topicId });
      for (const record of page.records) {
        if (!options.signal?.aborted) yield record;
      }
    }
  }

  /**
   * Yields the records of all partitions as they arrive. After a disconnect it resumes exactly.
   * If the topic is deleted and created again, it warns and continues with the new topic's first record.
   */
  stream<T = unknown>(topic: string, options: StreamOptions = {}): AsyncGenerator<SkeinRecord<T>> {
    return stream<T>(this.#cluster, topic, options);
  }

  /** Creates a topic, unless it exists. If its settings differ, the status is 409. */
  async createTopic(name: string, options: TopicSettings = {}): Promise<void> {
    checkOptions(options, "partitions", "config");
    await this.#cluster.run({
      method: "POST",
      path: "/topics",
      body: stringifyJSON({ name, ...options }),
      parse: () => {},
    });
  }

  /**
   * Creates a topic, or applies the given settings to an existing one. In config, null restores a default.
   * partitions is a minimum, and so are the settings that delete records, such as retentionMs. A topic with a higher
   * value keeps it, with a warning. Another value for a setting that cannot change throws.
   * If nothing differs, the caller needs only the permission to describe the topic.
   */
  async declareTopic(name: string, settings: TopicSettings = {}): Promise<void> {
    await declareTopic(this.#cluster, name, settings);
  }

  /** Returns a new token with this user's permissions, such as for a browser. */
  async createToken(ttlMs = 900_000): Promise<string> {
    return this.#cluster.run({
      method: "POST",
      path: "/tokens",
      body: JSON.stringify({ ttl: formatMs("ttlMs", ttlMs) }),
      parse: ({ secret }: { secret: string }) => secret,
    });
  }

  /**
   * Returns a token for a web page, which can only stream the topic's records with this key. It lasts at
   * most an hour. Brokers store nothing for it, so create one whenever a page asks.
   */
  async createFeedToken(topic: string, key: string, ttlMs = 900_000): Promise<string> {
    // JSON omits undefined, and a request without both asks for a token with all of the client's permissions.
    if (!topic || !key) throw new TypeError("a feed token needs a topic and a key");
    return this.#cluster.run({
      method: "POST",
      path: "/tokens",
      body: JSON.stringify({ topic, key, ttl: formatMs("ttlMs", ttlMs) }),
      parse: (created: { topic?: string; key?: string; secret: string }) => {
        const isLimited = created.topic === topic && created.key === key;
        if (!isLimited) throw new Error("the token is not limited to the feed");
        return created.secret;
      },
    });
  }
}
