// Calls the handler for the records of one partition, in order.

import { hasStatus, LeaseLost } from "../errors.js";
import type { Lifetime } from "../lifetime.js";
import { checkHandlerResult } from "../options.js";
import { isUndecodable } from "../records.js";
import { type Chunk, offsetAt, type Partition } from "./buffer.js";
import { HandlerCall, nameOf } from "./call.js";
import { positionOf } from "./commit.js";
import type { Cause, Member } from "./member.js";
import { ConsumedRecord, type GroupRecord } from "./record.js";
import { type Retries, type Retry, timeoutError } from "./retries.js";
import type { Settings } from "./settings.js";
import type { Watchdog } from "./watchdog.js";

/** signal is aborted when the partition may be with another member, and at the handler timeout or the stop timeout. */
export type RecordHandler<T = unknown> = (record: GroupRecord<T>, signal: AbortSignal) => unknown;

/** Like RecordHandler, for consecutive records of one partition. */
export type BatchHandler<T = unknown> = (records: GroupRecord<T>[], signal: AbortSignal) => unknown;

/** After this time, a partition yields to the others and to the event loop. */
const TURN_MS = 5;

/** Thrown instead of a result for a record that was neither processed nor has failed. */
export class Unprocessed extends Error {}

/** The parts of a consumer that its session and its turns share. */
export interface Context<T> {
  settings: Settings;
  member: Member;
  retries: Retries;
  watchdog: Watchdog;
  lifetime: Lifetime;
  handler: BatchHandler<T>;
}

/** What a turn needs from its session. */
export interface TurnOwner {
  mayStart(partition: Partition, now: number): boolean;
  /** Has a partition's unfinished records delivered again, while the other partitions continue. */
  giveBack(partition: Partition): void;
  /** Has all unfinished records delivered again. */
  requestReset(): void;
}

/** A wrapper, because a handler can throw undefined. */
type Failure = { error: unknown };

/** The time in which a partition holds one of the consumer's slots. */
export class Turn<T> {
  readonly partition: Partition;
  readonly #context: Context<T>;
  readonly #session: TurnOwner;
  readonly #abort = new AbortController();
  #call: HandlerCall | undefined;
  /** Settles the result of run, also while a call that was given up continues. */
  #end: (conclusion?: Promise<void>) => void = () => {};

  constructor(context: Context<T>, session: TurnOwner, partition: Partition) {
    this.#context = context;
    this.#session = session;
    this.partition = partition;
  }

  get runningCall(): HandlerCall | undefined {
    return this.#call?.running ? this.#call : undefined;
  }

  /** Throws the error that must end the consumer, if any. */
  run(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#end = resolve;
      this.#process().then(resolve, reject);
    });
  }

  onPartitionLost(): void {
    this.#abort.abort(new LeaseLost(`partition ${this.partition.name} was lost`));
  }

  /** Ends the turn at the stop timeout. The result of the running call is ignored. */
  abandon(): void {
    this.#end();
    const call = this.runningCall;
    if (!call) return;
    const reason = "the consumer stopped before the handler finished";
    this.#giveUp(call, timeoutError(reason));
    this.#context.member.warn(`partition ${this.partition.name}: ${reason}`);
  }

  /** Ends the turn at the handler timeout. The running call fails, and its own result is ignored. */
  timeOut(call: HandlerCall): void {
    const error = timeoutError(`the call timed out after ${this.#context.settings.handlerTimeoutMs / 1000}s`);
    const wasLost = this.#abort.signal.aborted;
    this.#giveUp(call, error);
    if (wasLost) this.#context.member.warn(`${nameOf(this.partition, call.offset)}: ${error.message}`);
    this.#end(this.#conclude(call, { error }, wasLost));
  }

  #giveUp(call: HandlerCall, reason: DOMException): void {
    call.running = false;
    this.#context.lifetime.onAbandoned(call);
    this.#abort.abort(reason);
  }

  async #process(): Promise<void> {
    const { handler, member, retries, settings, watchdog } = this.#context;
    const { partition } = this;
    const { signal } = this.#abort;
    let now = performance.now();
    const deadline = now + TURN_MS;
    while (partition.chunks.length > 0 && now <= deadline && this.#session.mayStart(partition, now)) {
      const retry = retries.of(partition);
      if (retry && retry.dueAt > now) return;
      if (retry?.verdict) return this.#dispose(retry);

      const batch = partition.peek(retry?.records ?? settings.maxRecords);
      const call = new HandlerCall(settings.group, member.id, batch, (retry?.failures ?? 0) + 1, now);
      const records = batch.records.map((_, index) => new ConsumedRecord<T>(call, index));
      let failure: Failure | undefined;
      this.#call = call;
      try {
        checkHandlerResult(await handler(records, signal));
      } catch (error) {
        failure = { error };
      }
      if (!call.running) {
        this.#context.lifetime.onAbandonedReturned(call);
        return;
      }
      call.running = false;
      now = performance.now();
      watchdog.onCallEnded(call, now);
      // A handler may give up by returning.
      if (failure || call.transactions || signal.aborted) return this.#conclude(call, failure, signal.aborted);
      this.#finish(call, retry);
      if (settings.maxWaitMs > 0) return; // the next batch must be gathered first
    }
  }

  #finish(call: HandlerCall, retry: Retry | undefined): void {
    this.partition.finish(call.remaining);
    if (!retry) return;
    const name = nameOf(this.partition, retry.offset);
    if (call.attempts > 1) this.#context.member.info(`${name} succeeded on attempt ${call.attempts}`);
    this.#context.retries.clear(retry);
  }

  /** Settles a call that has failed, has used transactions, or has lost its partition. */
  async #conclude(call: HandlerCall, failure: Failure | undefined, isLost: boolean): Promise<void> {
    const { member, retries } = this.#context;
    let transactionFailed = false;
    try {
      await call.transactions;
    } catch (error) {
      // Even if the handler has ignored the failure, a commit would drop the record's results.
      failure ??= { error };
      transactionFailed = true;
      // The broker redelivers the records unless the transaction has committed them.
      this.#refetch(call.last, error instanceof LeaseLost);
    }
    if (isLost || this.partition.revoked || failure?.error instanceof Unprocessed) return;
    if (!failure) return this.#finish(call, retries.at(this.partition, offsetAt(call, 0)));
    if (call.remaining === 0) {
      return member.warn(`partition ${this.partition.name}: the handler failed after its commit`, failure.error);
    }

    const retry = retries.fail(call, failure.error);
    // After a failed transaction, only a redelivery shows that the record is still uncommitted.
    if (transactionFailed) return;
    // A verdict is applied at once, so that a stop repeats nothing.
    if (retry.verdict) return this.#dispose(retry);
    // The broker may only have failed to load the schema in time.
    if (call.records.some(isUndecodable)) this.#session.giveBack(this.partition);
  }

  /** Has the unfinished records delivered again. isGone means that the broker has taken the chunk back. */
  #refetch(chunk: Chunk, isGone: boolean): void {
    // Nothing else shows that of a redelivery, and a reset may keep those.
    if (isGone && chunk.redelivery) this.partition.revoked = true;
    this.#session.requestReset();
  }

  /** Applies the verdict on the first unfinished record. */
  async #dispose(retry: Retry): Promise<void> {
    const { member, retries } = this.#context;
    const { partition } = this;
    const { error, verdict } = retry;
    if (verdict === "stop") throw error;
    const cause = retry.last as Cause;
    const name = nameOf(partition, retry.offset);
    if (verdict === "dead-letter") {
      const chunk = partition.chunks[0] as Chunk;
      try {
        await member.deadLetter(chunk.response.id, positionOf(partition, retry.offset), cause);
      } catch (failure) {
        member.warn(`${name} cannot be dead-lettered, and stays: ${String(failure)}`);
        if (hasStatus(failure, 409)) this.#refetch(chunk, true);
        if (hasStatus(failure, 400, 403)) retry.verdict = undefined;
        retry.failures++;
        return retries.backOff(retry);
      }
    }
    member.warn(`${name} was ${verdict === "skip" ? "skipped" : "dead-lettered"}: ${cause.reason}`);
    partition.finish(1);
    retries.clear(retry);
  }
}
