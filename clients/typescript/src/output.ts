// A job's output: a text that grows in a topic, under the job's id as its key.
//
// The records are the job's checkpoints too. Their values are:
//
//   {"attempt": ID}                   An attempt begins, and continues the text so far
//   {"attempt": ID, "text": PIECE}    It appends a piece
//   {"end": STATE}                    The job has ended. Whoever waits for it may write this
//   {"end": "acked", "result": TEXT}  The whole text, which is committed with the job's ack
//
// Readers ignore a piece unless the last attempt wrote it, and no end lies between. The order of the log thus
// decides, so all readers agree even if a replaced worker still writes. Python's _output.py has the same rules.

import type { Client } from "./client.js";
import { LeaseLost } from "./errors.js";
import type { JobState } from "./jobs.js";
import { randomId } from "./json.js";
import { checkOptions } from "./options.js";
import type { LeasedJob, Message } from "./records.js";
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

  apply(entry: Entry): void {
    if (entry.text === undefined) {
      this.attempt = entry.attempt;
      this.end = entry.end;
    } else if (entry.attempt === this.attempt) {
      this.text += entry.text;
    }
  }
}

/** The output of a running job. See Client.openOutput. */
export interface Output {
  /** What this attempt and the earlier ones have written. */
  readonly text: string;
  /** Appends to the text, and resolves when it is stored. */
  write(text: string): Promise<void>;
  /** Stores the whole text as the result, writes the messages and acknowledges the job, or does none of that. */
  commit(messages?: readonly (Message & { topic: string })[]): Promise<void>;
}

export async function openOutput(client: Client, topic: string, job: LeasedJob): Promise<Output> {
  const key = job.id;
  if (typeof key !== "string") throw new TypeError("expected the job that the handler got, with its id");
  // An attempt that began after the job's end would undo that.
  const { state } = await client.getJob(job.queue, key);
  if (FINISHED.includes(state)) throw new LeaseLost(`job ${key} is already ${state}`);

  const attempt = randomId();
  const beginning = await client.produce(topic, { attempt }, { key });
  const replay = new Replay();
  // The job's own timestamp may be in the future.
  for await (const { value } of client.stream<Entry>(topic, { key, from: startFor(key, beginning.id) })) {
    replay.apply(value);
    if (replay.attempt === attempt) break;
  }
  return {
    get text() {
      return replay.text;
    },
    async write(text) {
      if (typeof text !== "string") throw new TypeError(`expected a string, not ${typeof text}`);
      replay.apply({ attempt, text });
      await client.produce(topic, { attempt, text }, { key });
    },
    async commit(messages = []) {
      const result = { topic, key, value: { end: "acked", result: replay.text } };
      await client.transact([result, ...messages], { ack: job });
    },
  };
}

export async function* watchOutput(
  client: Client,
  topic: string,
  id: string,
  options: { signal?: AbortSignal },
): AsyncGenerator<OutputState> {
  checkOptions(options, "signal");
  const replay = new Replay();
  for await (const { value } of client.stream<Entry>(topic, { ...options, key: id, from: startFor(id) })) {
    if (value.result !== undefined) return yield { text: value.result, end: "acked" };
    const { text, end } = replay;
    replay.apply(value);
    const hasChanged = replay.text.length !== text.length || replay.end !== end;
    if (hasChanged) yield { text: replay.text, end: replay.end };
  }
}
