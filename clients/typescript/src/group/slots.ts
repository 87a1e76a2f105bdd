// Gives a consumer's slots to its partitions in turn.

import { sleep } from "../cluster.js";
import { host } from "../node.js";
import type { Partition, RecordBuffer } from "./buffer.js";
import type { HandlerCall } from "./call.js";
import { type Context, Turn, type TurnOwner } from "./turn.js";

/** What the slots need from their session. */
export interface SlotsOwner extends TurnOwner {
  /** Reports whether any partition may start a record. */
  isActive(now: number): boolean;
  /** freed means that the buffer has shrunk. */
  onTurnEnded(partition: Partition, freed: boolean): void;
  /** Ends the consumer with an error. */
  fail(error: unknown): void;
}

function yieldToEventLoop(): Promise<void> {
  return host.setImmediate ? new Promise(host.setImmediate) : sleep(0);
}

/**
 * Returns the smallest partitions that together hold less than space. Waiting records thus take at most half of what
 * the others leave, and never fill the buffer. A failing partition that holds much shortens only the waits of other
 * large ones.
 */
function smallestWithin(partitions: Partition[], space: number): Set<Partition> {
  const smallest = new Set<Partition>();
  for (const partition of partitions.sort((a, b) => a.size - b.size)) {
    space -= partition.size;
    if (space <= 0) break;
    smallest.add(partition);
  }
  return smallest;
}

export class Slots<T> {
  readonly #context: Context<T>;
  readonly #session: SlotsOwner;
  readonly #buffer: RecordBuffer;
  /** By the partition's name. A call can outlast its partition in the buffer, and delays that partition's next call. */
  readonly #turns = new Map<string, Turn<T>>();
  /** When each partition's wait for a batch ends, by its name. It outlasts a reset, so that rebalances delay no call. */
  readonly #deadlines = new Map<string, number>();

  constructor(context: Context<T>, session: SlotsOwner, buffer: RecordBuffer) {
    this.#context = context;
    this.#session = session;
    this.#buffer = buffer;
  }

  get isIdle(): boolean {
    return this.#turns.size === 0;
  }

  get isFull(): boolean {
    return this.#turns.size >= this.#context.settings.concurrency;
  }

  get calls(): HandlerCall[] {
    return [...this.#turns.values()].flatMap((turn) => turn.runningCall ?? []);
  }

  /** Reports whether a turn may still finish records of the partition, so that the broker must keep them open. */
  holds(partition: Partition): boolean {
    const hasTurn = this.#turns.get(partition.name)?.partition === partition;
    return hasTurn && !partition.revoked && partition.chunks.length > 0;
  }

  /** Returns the partitions that wait for more records, and starts the waits of those that have just begun to. */
  gathering(now: number): Set<Partition> {
    const { retries, settings } = this.#context;
    if (settings.maxWaitMs === 0) return new Set();
    const waiting: Partition[] = [];
    for (const partition of this.#buffer.pending) {
      const isFixed = partition.chunks[0]?.redelivery || retries.of(partition);
      if (isFixed || this.#turns.has(partition.name)) continue;
      const deadline = this.#deadlines.get(partition.name) ?? now + settings.maxWaitMs;
      this.#deadlines.set(partition.name, deadline);
      if (now < deadline && partition.count < settings.maxRecords) waiting.push(partition);
    }
    return smallestWithin(waiting, this.#buffer.freeSpace);
  }

  /** Starts the turns for which there are slots. */
  dispatch(): void {
    const now = performance.now();
    if (!this.#session.isActive(now)) return;
    const gathering = this.gathering(now);
    for (const partition of this.#buffer.pending) {
      if (this.isFull) return;
      if (gathering.has(partition)) continue;
      if (this.#turns.has(partition.name) || !this.#session.mayStart(partition, now)) continue;
      const dueAt = this.#context.retries.of(partition)?.dueAt ?? 0;
      if (dueAt <= now) void this.#run(partition);
    }
  }

  /** Aborts the calls whose partitions are revoked. */
  abortRevoked(): void {
    for (const turn of this.#turns.values()) {
      if (turn.partition.revoked) turn.onPartitionLost();
    }
  }

  /** Aborts all calls, because the membership has ended. */
  revokeAll(): void {
    for (const turn of this.#turns.values()) turn.partition.revoked = true;
    this.abortRevoked();
  }

  timeOut(call: HandlerCall): void {
    this.#turns.get(call.partition.name)?.timeOut(call);
  }

  abandonAll(): void {
    for (const turn of this.#turns.values()) turn.abandon();
  }

  async #run(partition: Partition): Promise<void> {
    const turn = new Turn(this.#context, this.#session, partition);
    const firstChunk = partition.chunks[0];
    this.#turns.set(partition.name, turn);
    // Handlers that never wait would otherwise keep responses, timers and signals from being processed.
    await yieldToEventLoop();
    await turn.run().catch((error: unknown) => this.#session.fail(error));
    this.#turns.delete(partition.name);
    this.#deadlines.delete(partition.name);
    this.#buffer.pending.delete(partition);
    if (partition.chunks.length > 0) this.#buffer.pending.add(partition);
    this.dispatch();
    this.#session.onTurnEnded(partition, partition.chunks[0] !== firstChunk);
  }
}
