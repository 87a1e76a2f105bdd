// A job's output: a text that grows in a topic, under the job's id as its key.
//
// The records are the job's checkpoints too. Their values are:
//
//   {"attempt": ID}                   An attempt begins, and continues an unacked text
//   {"attempt": ID, "text": PIECE}    It appends a piece
//   {"end": STATE}                    The job has ended. Whoever waits for it may write this
//   {"end": "acked", "result": TEXT}  The whole text, which is committed with the job's ack
//
// Readers ignore a piece unless the last attempt wrote it, and no end lies between. The order of the log thus
// decides, so all readers agree even if a replaced worker still writes. Python's _output.py has the same rules.
//
// Adding partitions moves a key. Its records are then merged by time, in the order of each partition.

import type { Client } from "./client.js";
import type { Cluster } from "./cluster.js";
import { LeaseLost, NotWritten } from "./errors.js";
import type { JobState } from "./jobs.js";
import { randomId } from "./json.js";
import { checkOptions, segment } from "./options.js";
import { handlerSignals } from "./queue.js";
import type { LeasedJob, Message, SkeinRecord } from "./records.js";
import { stream } from "./stream.js";
import { FINISHED } from "./wait.js";

/** What a job has written so far. */
export interface OutputState {
  text: string;
  /** The job's state, once it has ended. */
  end: JobState | undefined;
}

interface Entry {
  attempt?: string;
  text?: string;
  end?: JobState;
  result?: string;
}

const CLOCK_SKEW_MS = 60_000;

/** Returns the start of a stream that has all records written since the given jobs were. An id may lack its time. */
function startFor(...ids: string[]): string {
  const timestamp = Math.min(...ids.map((id) => Number(id.split(":")[3])));
  return timestamp > CLOCK_SKEW_MS ? new Date(timestamp - CLOCK_SKEW_MS).toISOString() : "earliest";
}

class Replay {
  text = "";
  end: JobState | undefined;
  attempt: string | undefined;
  hasResult = false;
  #isAcked = false;

  apply(entry: Entry): void {
    if (entry.text !== undefined) {
      if (entry.attempt === this.attempt) this.text += entry.text;
    } else if (entry.attempt !== undefined) {
      this.#begin(entry.attempt);
    } else if (!this.hasResult) {
      this.attempt = undefined;
      this.end = entry.end;
      this.text = entry.result ?? this.text;
      this.hasResult = entry.result !== undefined;
      this.#isAcked ||= entry.end === "acked";
    }
  }

  #begin(attempt: string): void {
    if (this.#isAcked) this.text = "";
    this.#isAcked = false;
    this.hasResult = false;
    this.attempt = attempt;
    this.end = undefined;
  }
}

/** A key's records in the order in which they were written. A stream keeps only that of each partition. */
class History {
  readonly #entries: { time: number; partition: number; value: Entry }[] = [];
  readonly #latest = new Map<number, number>();

  /** Inserts a record, and reports whether it is the last so far. */
  add({ timestamp, partition, value }: SkeinRecord<Entry>): boolean {
    const time = Math.max(Number(timestamp), this.#latest.get(partition) ?? 0);
    this.#latest.set(partition, time);
    const previous = this.#entries.findLastIndex((other) =>
      other.time === time ? other.partition <= partition : other.time < time,
    );
    this.#entries.splice(previous + 1, 0, { time, partition, value });
    return previous + 2 === this.#entries.length;
  }

  /** Applies all records, or those up to the beginning of an attempt. */
  replay(until?: string): Replay {
    const replay = new Replay();
    for (const { value } of this.#entries) {
      replay.apply(value);
      if (until !== undefined && replay.attempt === until) break;
    }
    return replay;
  }
}

/** The output of a running job. See Client.openOutput. */
export interface Output {
  /** What this attempt and the earlier ones have stored. */
  readonly text: string;
  /**
   * Appends to the text, and resolves when it is stored. After NotWritten, the text is unchanged. After
   * OutcomeUnknown, write and commit throw, because only the job's next attempt can learn what is stored.
   */
  write(text: string): Promise<void>;
  /** Stores the whole text as the result, writes the messages and acknowledges the job, or does none of that. */
  commit(messages?: readonly (Message & { topic: string })[]): Promise<void>;
}

/** Returns the partitions that keys may have left since the start of a stream, as the topic grew. */
async function earlierPartitions(cluster: Cluster, topic: string, from: string): Promise<number[]> {
  const growths = await cluster.run({
    method: "GET",
    path: `/topics/${segment(topic)}`,
    parse: (body: { growths?: { from: number; time: string }[] }) => body.growths ?? [],
  });
  const since = from === "earliest" ? 0 : Date.parse(from);
  const counts = growths.filter(({ time }) => Date.parse(time) >= since).map((growth) => growth.from);
  return Array.from({ length: Math.max(0, ...counts) }, (_, partition) => partition);
}

/** Begins an attempt, and returns the text that it continues. */
async function begin(
  client: Client,
  cluster: Cluster,
  topic: string,
  job: LeasedJob,
  attempt: string,
): Promise<string> {
  const key = job.id;
  const beginning = await client.produce(topic, { attempt }, { key });
  const from = startFor(key, beginning.id); // the job's own timestamp may be in the future
  const unread = new Set([beginning.partition]);
  for (const partition of await earlierPartitions(cluster, topic, from)) {
    if (partition === beginning.partition) continue;
    await client.produce(topic, { attempt, text: "" }, { key, partition }); // marks where to stop reading
    unread.add(partition);
  }

  const history = new History();
  const signal = handlerSignals.get(job);
  for await (const record of stream<Entry>(cluster, topic, { key, from, signal }, { partitions: [...unread] })) {
    if (unread.has(record.partition)) history.add(record);
    if (record.value.attempt === attempt) unread.delete(record.partition);
    if (unread.size === 0) return history.replay(attempt).text;
  }
  throw new LeaseLost(`job ${key} was canceled, or is no longer with this worker`);
}

export async function openOutput(client: Client, cluster: Cluster, topic: string, job: LeasedJob): Promise<Output> {
  const key = job.id;
  if (typeof key !== "string") throw new TypeError("expected the job that the handler got, with its id");
  // An attempt that began after the job's end would undo that.
  const { state } = await client.getJob(job.queue, key);
  if (FINISHED.includes(state)) throw new LeaseLost(`job ${key} is already ${state}`);

  const attempt = randomId();
  let stored = await begin(client, cluster, topic, job, attempt);
  let isTextKnown = true;
  let lastWrite = Promise.resolve(); // writes take turns, so that the text has the order of the log

  function checkTextKnown(): void {
    if (isTextKnown) return;
    const remedy = "let the job fail, and its next attempt continues the stored text";
    throw new Error(`the outcome of an earlier write is unknown; ${remedy}`);
  }

  async function append(text: string): Promise<void> {
    checkTextKnown();
    try {
      await client.produce(topic, { attempt, text }, { key });
    } catch (error) {
      isTextKnown = error instanceof NotWritten;
      throw error;
    }
    stored += text;
  }

  return {
    get text() {
      return stored;
    },
    async write(text) {
      if (typeof text !== "string") throw new TypeError(`expected a string, not ${typeof text}`);
      const write = lastWrite.then(() => append(text));
      lastWrite = write.catch(() => {});
      await write;
    },
    async commit(messages = []) {
      await lastWrite;
      checkTextKnown();
      const result = { topic, key, value: { end: "acked", result: stored } };
      await client.transact([result, ...messages], { ack: job });
    },
  };
}

export async function* watchOutput(
  cluster: Cluster,
  topic: string,
  id: string,
  options: { signal?: AbortSignal },
): AsyncGenerator<OutputState> {
  checkOptions(options, "signal");
  const history = new History();
  let replay = new Replay();
  // A result is the newest only if nothing follows it, because the job may have run again.
  const endsWhenIdle = (): boolean => replay.hasResult;
  const records = stream<Entry>(cluster, topic, { ...options, key: id, from: startFor(id) }, { endsWhenIdle });
  for await (const record of records) {
    const { text, end } = replay;
    const isLast = history.add(record);
    if (isLast) replay.apply(record.value);
    else replay = history.replay();
    const hasChanged = replay.text !== text || replay.end !== end;
    if (hasChanged) yield { text: replay.text, end: replay.end };
  }
}
