// Decides what happens to a record after its handler has failed.

import { DeadLetter, Postpone, RetryLater, Skip } from "../errors.js";
import type { Warn } from "../lifetime.js";
import { type Chunk, offsetAt } from "./buffer.js";
import type { Settings } from "./settings.js";

/** The failures of a partition's first unfinished record. */
export interface Retry {
  offset: bigint;
  failures: number;
  dueAt: number;
  /** What to do with the record instead of calling the handler again. */
  verdict?: Settings["onExhausted"];
  error?: unknown;
  /** Records up to this offset go to the handler one by one, to find the one that failed their batch. */
  singlyThrough?: bigint;
}

/** Returns the name of a chunk's first unfinished record, for the log. */
export function nameOf(chunk: Chunk): string {
  return `record ${chunk.partition.name}@${offsetAt(chunk, chunk.next)}`;
}

/** It outlives a consumer's sessions, so that a rebalance resets no backoff. */
export class Retries {
  readonly #settings: Settings;
  readonly #warn: Warn;
  readonly #byPartition = new Map<string, Retry>();

  constructor(settings: Settings, warn: Warn) {
    this.#settings = settings;
    this.#warn = warn;
  }

  /** Returns the state of a chunk's first unfinished record, if it has any. */
  of(chunk: Chunk): Retry | undefined {
    const { name } = chunk.partition;
    const retry = this.#byPartition.get(name);
    if (!retry) return undefined;
    const offset = offsetAt(chunk, chunk.next);
    if (offset === retry.offset) return retry;
    const { singlyThrough = -1n } = retry;
    const inSplitBatch = retry.offset < offset && offset <= singlyThrough;
    if (inSplitBatch) this.#byPartition.set(name, { offset, failures: 0, dueAt: 0, singlyThrough });
    else this.#byPartition.delete(name);
    return this.#byPartition.get(name);
  }

  /** Forgets a finished record's failures. A seek or a redelivery can bring it back. */
  clear(retry: Retry): void {
    retry.failures = 0;
    retry.verdict = undefined;
    retry.error = undefined;
  }

  /** Records that the handler failed for a chunk's unfinished records below end. */
  fail(chunk: Chunk, end: number, error: unknown): void {
    const retry = this.of(chunk) ?? { offset: offsetAt(chunk, chunk.next), failures: 0, dueAt: 0 };
    this.#byPartition.set(chunk.partition.name, retry);
    if (!(error instanceof Postpone)) retry.failures++;
    const isBatch = end - chunk.next > 1;
    const intended = [RetryLater, Skip, DeadLetter].some((type) => error instanceof type);
    const subject = isBatch ? `the batch from ${nameOf(chunk)}` : nameOf(chunk);
    if (!intended) this.#warn(`${subject} failed at attempt ${retry.failures}`, error);

    const verdict = this.#verdict(retry, error);
    if (!verdict) {
      this.backOff(retry, error instanceof RetryLater ? error.delayMs : undefined);
    } else if (isBatch && verdict !== "stop") {
      retry.failures = 0;
      retry.singlyThrough = offsetAt(chunk, end - 1);
    } else {
      retry.verdict = verdict;
      retry.error = error;
    }
  }

  backOff(retry: Retry, delayMs?: number): void {
    const { retryDelayMs, retryDelayMaxMs } = this.#settings;
    const doublings = Math.min(retry.failures - 1, 32);
    retry.dueAt = performance.now() + (delayMs ?? Math.min(retryDelayMs * 2 ** doublings, retryDelayMaxMs));
  }

  #verdict(retry: Retry, error: unknown): Retry["verdict"] {
    if (error instanceof Skip) return "skip";
    if (error instanceof DeadLetter) return "dead-letter";
    if (error instanceof Postpone) return undefined;
    return retry.failures >= this.#settings.maxAttempts ? this.#settings.onExhausted : undefined;
  }
}
