// Calls the handler for the records of one partition, in order.

import { DeadLetter, describe, LeaseLost, Skip } from "../errors.js";
import { checkHandlerResult } from "../options.js";
import { abandoned } from "../signals.js";
import { type Chunk, offsetAt, type Partition } from "./buffer.js";
import { positionOf } from "./commit.js";
import { hasStatus, type Member } from "./member.js";
import { ConsumedRecord, type GroupRecord, type SendTransaction } from "./record.js";
import { nameOf, type Retries, type Retry } from "./retries.js";
import type { Settings } from "./settings.js";

/** signal is aborted when the partition may be with another member, or at the stop timeout. */
export type RecordHandler<T = unknown> = (record: GroupRecord<T>, signal: AbortSignal) => unknown;

/** Like RecordHandler, for consecutive records of one partition. */
export type BatchHandler<T = unknown> = (records: GroupRecord<T>[], signal: AbortSignal) => unknown;

/** After this time, a partition yields to the others and to the event loop. */
const TURN_MS = 5;

/** Thrown instead of a result for a record that was neither processed nor has failed. */
export class Unprocessed extends Error {}

/** The parts of a consumer that last through all of its sessions. */
export interface Context<T> {
  settings: Settings;
  member: Member;
  retries: Retries;
  handler: BatchHandler<T>;
}

/** What a turn needs of its session. */
interface Owner {
  mayStart(now: number): boolean;
  end(): void;
}

/** The time in which a partition holds one of the consumer's slots. */
export class Turn<T> {
  readonly #context: Context<T>;
  readonly #session: Owner;
  readonly #partition: Partition;
  readonly #abort = new AbortController();
  #calling = false;
  #abandoned = false;
  #transactionFailed = false;
  /** The transactions of the current call. */
  #transactions: Promise<void> | undefined;

  constructor(context: Context<T>, session: Owner, partition: Partition) {
    this.#context = context;
    this.#session = session;
    this.#partition = partition;
  }

  /** Throws the error that must end the consumer, if any. */
  async run(): Promise<void> {
    const { retries, settings } = this.#context;
    const partition = this.#partition;
    let deadline: number | undefined;
    for (let chunk = partition.chunks[0]; chunk && !partition.revoked; chunk = partition.chunks[0]) {
      const now = performance.now();
      deadline ??= now + TURN_MS;
      const retry = retries.of(chunk);
      if (retry && retry.dueAt > now) return;
      if (now > deadline || !this.#session.mayStart(now)) return;
      if (retry?.verdict) return this.#dispose(chunk, retry);

      const count = retry?.singlyThrough === undefined ? settings.maxRecords : 1;
      const end = Math.min(chunk.next + count, chunk.records.length);
      const succeeded = await this.#call(chunk, end, (retry?.failures ?? 0) + 1);
      if (!succeeded) return this.#afterFailure(chunk);
      partition.finish(chunk, end);
      if (retry) retries.clear(retry);
    }
  }

  onPartitionLost(): void {
    this.#abort.abort(new LeaseLost(`partition ${this.#partition.name} was lost`));
  }

  /** Gives up on the running call at the stop timeout. Its result is ignored. */
  abandon(): void {
    const reason = "the consumer stopped before the handler finished";
    this.#abandoned = true;
    if (!this.#calling) return;
    abandoned.handlers++;
    this.#abort.abort(new DOMException(reason, "TimeoutError"));
    this.#context.member.warn(`partition ${this.#partition.name}: ${reason}`);
  }

  /** Reports whether the chunk's records below end are finished. */
  async #call(chunk: Chunk, end: number, attempts: number): Promise<boolean> {
    const { handler, member, retries, settings } = this.#context;
    const origin = { group: settings.group, chunk, attempts, transact: this.#transact };
    const records: GroupRecord<T>[] = [];
    for (let i = chunk.next; i < end; i++) records.push(new ConsumedRecord<T>(origin, i));

    let failure: { error: unknown } | undefined;
    this.#calling = true;
    try {
      const result = await handler(records, this.#abort.signal);
      checkHandlerResult(result);
    } catch (error) {
      failure = { error };
    }
    this.#calling = false;
    if (this.#abandoned) {
      abandoned.handlers--;
      return false;
    }
    if (this.#transactions) {
      // Even if the handler has ignored the failure, a commit would drop the record's results.
      await this.#transactions.catch((error: unknown) => (failure ??= { error }));
      this.#transactions = undefined;
    }

    if (this.#abort.signal.aborted) return false; // a handler may give up by returning
    if (!failure) return true;
    if (failure.error instanceof Unprocessed) return false;
    const committed = chunk.next >= end;
    if (committed) member.warn(`partition ${chunk.partition.name}: the handler failed after its commit`, failure.error);
    else retries.fail(chunk, end, failure.error);
    return committed;
  }

  /** Applies a verdict at once, so that a stop repeats nothing. After a failed transaction, only a redelivery may. */
  async #afterFailure(chunk: Chunk): Promise<void> {
    if (this.#partition.chunks[0] !== chunk || this.#transactionFailed) return;
    const retry = this.#context.retries.of(chunk);
    if (retry?.verdict) await this.#dispose(chunk, retry);
  }

  /** Applies the verdict on a chunk's first unfinished record. */
  async #dispose(chunk: Chunk, retry: Retry): Promise<void> {
    const { member, retries } = this.#context;
    const { error, verdict } = retry;
    if (verdict === "stop") throw error;
    const requested = error instanceof DeadLetter || error instanceof Skip;
    const reason = requested ? error.message : describe(error);
    if (verdict === "dead-letter") {
      try {
        await member.deadLetter(chunk.response.id, positionOf(chunk.partition, retry.offset), reason);
      } catch (failure) {
        member.warn(`${nameOf(chunk)} cannot be dead-lettered, and stays: ${String(failure)}`);
        if (hasStatus(failure, 409)) this.#session.end();
        if (hasStatus(failure, 400, 403)) retry.verdict = undefined;
        retry.failures++;
        return retries.backOff(retry);
      }
    }
    member.warn(`${nameOf(chunk)} was ${verdict === "skip" ? "skipped" : "dead-lettered"}: ${reason}`);
    chunk.partition.finish(chunk, chunk.next + 1);
    retries.clear(retry);
  }

  /** Runs a call's transactions in turn. After one has failed, a later one would commit its records too. */
  readonly #transact = (chunk: Chunk, end: number, send: SendTransaction): Promise<void> => {
    if (!this.#calling || end <= chunk.next) throw new LeaseLost("the record is no longer being processed");
    const previous = this.#transactions ?? Promise.resolve();
    this.#transactions = previous.then(() => this.#sendTransaction(chunk, end, send));
    return this.#transactions;
  };

  async #sendTransaction(chunk: Chunk, end: number, send: SendTransaction): Promise<void> {
    const partition = this.#partition;
    const position = `${partition.name}:${offsetAt(chunk, end - 1) + 1n}`;
    partition.transacting = true;
    try {
      await partition.leader.committing;
      await send({ consumerId: this.#context.member.id, ack: chunk.response.id, position });
      partition.finish(chunk, end);
    } catch (error) {
      // The broker redelivers the records unless the transaction has committed them.
      this.#transactionFailed = true;
      this.#session.end();
      throw error;
    } finally {
      partition.transacting = false;
    }
  }
}
