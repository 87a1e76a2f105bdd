// Decides what happens to a record after its handler has failed.

import { DeadLetter, describe, Postpone, RetryLater, Skip } from "../errors.js";
import { traceOf } from "../trace.js";
import { offsetAt, type Partition } from "./buffer.js";
import { type HandlerCall, nameOf } from "./call.js";
import type { Cause, Member } from "./member.js";
import type { Settings } from "./settings.js";

/** The failures of a partition's first unfinished record. */
export interface Retry {
  offset: bigint;
  failures: number;
  dueAt: number;
  /** The size of the batch that failed. A retry has the same records, although more may have arrived. */
  records: number;
  /** When the first failed call started. */
  since?: number;
  /** The last failure, for the broker. A postponement is none. */
  last?: Cause;
  /** What to do with the record instead of calling the handler again. */
  verdict?: Settings["onExhausted"];
  error?: unknown;
  /** Records up to this offset go to the handler one by one, to find the one that failed their batch. */
  singlyThrough?: bigint;
  /** The records before it were not committed, so they may arrive again first. */
  awaitsRedelivery?: boolean;
}

/** The reason with which a call is given up. Its stack shows only the library. */
export function timeoutError(message: string): DOMException {
  const error = new DOMException(message, "TimeoutError");
  error.stack = `TimeoutError: ${message}`;
  return error;
}

function reasonOf(error: unknown): string {
  const requested = error instanceof DeadLetter || error instanceof Skip;
  return requested ? error.message : describe(error);
}

/** It outlives a reset, so that a rebalance resets no backoff. */
export class Retries {
  readonly #settings: Settings;
  readonly #member: Member;
  readonly #byPartition = new Map<string, Retry>();

  constructor(settings: Settings, member: Member) {
    this.#settings = settings;
    this.#member = member;
  }

  /** Returns the state of a partition's first unfinished record, if it has any. */
  of(partition: Partition): Retry | undefined {
    const { name } = partition;
    const retry = this.#byPartition.get(name);
    if (!retry) return undefined;
    const offset = partition.head;
    if (offset === undefined) return undefined;
    if (offset === retry.offset) return retry;
    if (retry.awaitsRedelivery && offset < retry.offset) return undefined;
    const { singlyThrough = -1n } = retry;
    const inSplitBatch = retry.offset < offset && offset <= singlyThrough;
    if (inSplitBatch) this.#byPartition.set(name, { offset, failures: 0, dueAt: 0, records: 1, singlyThrough });
    else this.#byPartition.delete(name);
    return this.#byPartition.get(name);
  }

  /** Returns the state of a given record, if it has any. */
  at(partition: Partition, offset: bigint): Retry | undefined {
    const retry = this.#byPartition.get(partition.name);
    return retry?.offset === offset ? retry : undefined;
  }

  /** Forgets a finished record's failures. A seek or a redelivery can bring it back. */
  clear(retry: Retry): void {
    retry.failures = 0;
    retry.since = undefined;
    retry.last = undefined;
    retry.verdict = undefined;
    retry.error = undefined;
    retry.awaitsRedelivery = false;
  }

  /** Records that a call has failed for its remaining records. */
  fail(call: HandlerCall, error: unknown): Retry {
    const { offset, partition, remaining } = call;
    const retry = this.at(partition, offset) ?? { offset, failures: 0, dueAt: 0, records: 0 };
    this.#byPartition.set(partition.name, retry);
    retry.records = remaining;
    if (error instanceof Postpone) {
      retry.last = undefined;
    } else {
      // call.attempts counts the failures of its first record.
      retry.failures = call.committed === 0 ? call.attempts : 1;
      retry.since ??= call.startedAt;
      retry.last = { reason: reasonOf(error), attempts: retry.failures, location: traceOf(error).location };
    }
    const isBatch = remaining > 1;
    const intended = [RetryLater, Skip, DeadLetter].some((type) => error instanceof type);
    const subject = isBatch ? `the batch from ${nameOf(partition, offset)}` : nameOf(partition, offset);
    if (!intended) this.#member.warn(`${subject} failed at attempt ${retry.failures}`, error);

    const verdict = this.#verdict(retry, error);
    if (!verdict) {
      this.backOff(retry, error instanceof RetryLater ? error.delayMs : undefined);
    } else if (isBatch && verdict !== "stop") {
      retry.failures = 0;
      retry.records = 1;
      retry.singlyThrough = offsetAt(call, call.records.length - 1);
    } else {
      retry.verdict = verdict;
      retry.error = error;
    }
    return retry;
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
