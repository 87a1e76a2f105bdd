// One call of a consumer's handler.

import { LeaseLost } from "../errors.js";
import type { WireRecord } from "../records.js";
import { type Batch, type Chunk, offsetAt, type Partition } from "./buffer.js";
import type { Origin, SendTransaction } from "./record.js";

/** Returns the name of a record, for the log. */
export function nameOf(partition: Partition, offset: bigint): string {
  return `record ${partition.name}@${offset}`;
}

export class HandlerCall implements Origin {
  readonly group: string;
  readonly partition: Partition;
  readonly records: WireRecord[];
  /** The chunk of the last record. Its response's id also covers the earlier records. */
  readonly last: Chunk;
  readonly attempts: number;
  readonly startedAt: number;
  /** The handler has neither returned nor been given up. */
  running = true;
  /** The time in which other handlers blocked the event loop. It does not count toward the timeout. */
  excusedMs = 0;
  /** The running time at which the call was last logged. */
  loggedMs = 0;
  /** The number of records that its transactions have committed. */
  committed = 0;
  transactions: Promise<void> | undefined;
  readonly #memberId: string;

  constructor(group: string, memberId: string, batch: Batch, attempts: number, startedAt: number) {
    this.group = group;
    this.partition = batch.last.partition;
    this.records = batch.records;
    this.last = batch.last;
    this.attempts = attempts;
    this.startedAt = startedAt;
    this.#memberId = memberId;
  }

  /** The offset of the first record that no transaction has committed, or else of the last record. */
  get offset(): bigint {
    return offsetAt(this, Math.min(this.committed, this.records.length - 1));
  }

  /** The number of records that no transaction has committed. */
  get remaining(): number {
    return this.records.length - this.committed;
  }

  /** Runs the call's transactions in turn. After one has failed, a later one would commit its records too. */
  transact(end: number, send: SendTransaction): Promise<void> {
    if (!this.running || end <= this.committed) throw new LeaseLost("the record is no longer being processed");
    const previous = this.transactions ?? Promise.resolve();
    this.transactions = previous.then(() => this.#sendTransaction(end, send));
    return this.transactions;
  }

  async #sendTransaction(end: number, send: SendTransaction): Promise<void> {
    const { partition } = this;
    const position = `${partition.name}:${offsetAt(this, end - 1) + 1n}`;
    partition.transacting = true;
    partition.leader.hasTransactions = true;
    try {
      await partition.leader.committing;
      await send({ consumerId: this.#memberId, ack: this.last.response.id, position });
      partition.finish(end - this.committed);
      this.committed = Math.max(this.committed, end);
    } finally {
      partition.transacting = false;
    }
  }
}
