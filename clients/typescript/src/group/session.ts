// A member's work under one assignment.
//
// 1. One poll at a time fills the buffer. It names the responses that the member still holds, so that the
//    brokers continue after them.
// 2. Partitions with records take turns in the consumer's slots.
// 3. A timer commits finished records, and sends heartbeats.
//
// There is one recovery for a rebalance, a seek, a failover and a failed transaction: the session ends.
// It starts no more records, lets running calls finish, and commits. The first poll of the next session
// then releases the rest. Keeping the unaffected partitions would save little more than one poll each.

import { sleep } from "../cluster.js";
import { LONG_POLL_MS } from "../http.js";
import type { Lifetime } from "../lifetime.js";
import { host } from "../node.js";
import { RETRY_PAUSE_MS } from "../source.js";
import { type Leader, type Partition, type Polled, type PollPlan, RecordBuffer } from "./buffer.js";
import { commit, positionOf } from "./commit.js";
import { hasStatus, type Member } from "./member.js";
import { type Context, Turn } from "./turn.js";

const TICK_MS = 100;
const HEARTBEAT_MS = 1000;
/** How long the last commit is retried, unless the consumer is stopping. All partitions wait for it. */
const LAST_COMMIT_MS = 2000;

function yieldToEventLoop(): Promise<void> {
  return host.setImmediate ? new Promise(host.setImmediate) : sleep(0);
}

export class Session<T> {
  readonly #context: Context<T>;
  readonly #member: Member;
  readonly #lifetime: Lifetime;
  readonly #buffer = new RecordBuffer();
  readonly #turns = new Map<Partition, Turn<T>>();
  /** Aborts the poll when the session is ending and no call runs. */
  readonly #polling = new AbortController();
  /** Aborts the heartbeat when it has ended. */
  readonly #beating = new AbortController();
  #ending = false;
  #assignment: string | undefined;
  /** A response that was not buffered. Its batches are removed as their partitions are released. */
  #dropped: Polled | undefined;
  #failure: { error: unknown } | undefined;
  #heartbeatAt = performance.now() + HEARTBEAT_MS;
  #wake = (): void => {};

  constructor(context: Context<T>, lifetime: Lifetime) {
    this.#context = context;
    this.#member = context.member;
    this.#lifetime = lifetime;
  }

  async run(): Promise<void> {
    const timer = setInterval(() => this.#tick(), TICK_MS);
    try {
      while (!this.#ending) await this.#fill();
      while (this.#turns.size > 0) {
        await this.#nextChange();
        await this.#releaseDropped();
      }
      await Promise.all([...this.#buffer.leaders.values()].map((leader) => this.#commitRest(leader)));
    } finally {
      clearInterval(timer);
      this.#beating.abort();
    }
    if (this.#failure) throw this.#failure.error;
  }

  mayStart(now: number): boolean {
    return !this.#ending && !this.#lifetime.stopping && now < this.#member.confirmedUntil;
  }

  end(): void {
    this.#ending = true;
    // The partitions of an aborted response are unknown, so they would stay held until the last call ends.
    if (this.#turns.size === 0) this.#polling.abort();
    this.#wake();
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#lifetime.stop();
    this.end();
  }

  #onRequestError(error: unknown): void {
    if (hasStatus(error, 409)) {
      if (this.#member.registered) this.#member.warn("the membership has ended; joining again");
      this.#member.registered = false;
      for (const turn of this.#turns.values()) turn.onPartitionLost();
      return this.end();
    }
    try {
      this.#member.tolerate(error);
    } catch {
      this.#fail(error);
    }
  }

  /** Resolves at the next tick, or earlier if the buffer shrinks or the session can end. */
  #nextChange(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  #tick(): void {
    const now = performance.now();
    if (this.#lifetime.stopping) this.end();
    if (this.#lifetime.isOverdue(now)) {
      for (const turn of this.#turns.values()) turn.abandon();
      this.#turns.clear();
    }
    const heartbeatIsDue = now >= this.#heartbeatAt;
    if (heartbeatIsDue) void this.#heartbeat(now);
    const active = !this.#ending || this.#turns.size > 0;
    for (const leader of active ? this.#buffer.leaders.values() : []) {
      if (leader.advanced || heartbeatIsDue) void this.#startCommit(leader);
    }
    this.#dispatch();
    this.#wake();
  }

  // Polling and processing

  async #fill(): Promise<void> {
    const plan = this.#buffer.planPoll(this.#turns.size < this.#context.settings.concurrency);
    if (!plan) return this.#nextChange();
    try {
      await this.#poll(plan);
    } catch (error) {
      if (!this.#ending) this.#onRequestError(error);
      await sleep(RETRY_PAUSE_MS, this.#polling.signal);
    }
  }

  async #poll(plan: PollPlan): Promise<void> {
    // A paused partition may need more records at any moment.
    const waitMs = plan.pause.length > 0 ? 0 : LONG_POLL_MS;
    const changed = this.#nextChange();
    const { assignment, polled } = await this.#member.poll(plan, waitMs, this.#polling.signal);
    this.#assignment ??= assignment;
    if (assignment !== this.#assignment) this.end();
    if (!polled) return changed;
    const buffered = !this.#ending && this.#buffer.add(polled);
    if (buffered) return this.#dispatch();
    this.#dropped = polled;
    this.end();
  }

  #dispatch(): void {
    const { retries, settings } = this.#context;
    for (const partition of this.#buffer.pending) {
      const now = performance.now();
      if (this.#turns.size >= settings.concurrency || !this.mayStart(now)) return;
      const chunk = partition.chunks[0];
      if (!chunk || partition.revoked || this.#turns.has(partition)) continue;
      const dueAt = retries.of(chunk)?.dueAt ?? 0;
      if (dueAt <= now) void this.#runTurn(partition);
    }
  }

  async #runTurn(partition: Partition): Promise<void> {
    const turn = new Turn(this.#context, this, partition);
    const firstChunk = partition.chunks[0];
    this.#turns.set(partition, turn);
    // Handlers that never wait would otherwise keep responses, timers and signals from being processed.
    await yieldToEventLoop();
    await turn.run().catch((error: unknown) => this.#fail(error));
    this.#turns.delete(partition);
    this.#buffer.pending.delete(partition);
    if (partition.chunks.length > 0) this.#buffer.pending.add(partition);
    this.#dispatch();
    if (this.#ending) this.end();
    else if (partition.chunks[0] !== firstChunk) this.#wake();
  }

  // Membership

  async #heartbeat(now: number): Promise<void> {
    const expected = this.#assignment;
    this.#heartbeatAt = Infinity;
    try {
      const assignment = await this.#member.heartbeat(this.#beating.signal);
      const reassigned = expected !== undefined && assignment !== expected;
      if (reassigned) this.end();
    } catch (error) {
      if (!this.#beating.signal.aborted) this.#onRequestError(error);
    }
    this.#heartbeatAt = now + HEARTBEAT_MS;
    this.#dispatch();
  }

  // Committing

  #startCommit(leader: Leader): Promise<void> {
    leader.committing ??= this.#commit(leader).finally(() => (leader.committing = undefined));
    return leader.committing;
  }

  async #commit(leader: Leader): Promise<void> {
    leader.advanced = false;
    // These get no further turn, so this commit is their last.
    const idle = this.#ending ? [...leader.open].filter((partition) => !this.#turns.has(partition)) : [];
    try {
      await commit(this.#member, leader);
      if (this.#turns.size > 0) await this.#release(leader, idle);
    } catch (error) {
      leader.advanced = true;
      this.#onRequestError(error);
    }
    for (const partition of this.#buffer.partitions.values()) {
      if (!partition.revoked) continue;
      this.#turns.get(partition)?.onPartitionLost();
      this.end();
    }
  }

  /** Lets other members take partitions while a slow call delays the end of the session. */
  async #release(leader: Leader, partitions: Partition[]): Promise<void> {
    const held = partitions.filter((partition) => !partition.revoked && leader.open.has(partition));
    if (held.length === 0) return;
    await this.#member.commit(leader.newestId, { release: held.map((partition) => positionOf(partition)) });
    for (const partition of held) leader.open.delete(partition);
  }

  /** Like #release, for the partitions of the dropped response. */
  async #releaseDropped(): Promise<void> {
    const dropped = this.#dropped;
    if (!dropped || this.#turns.size === 0) return;
    const idle = new Set(dropped.batches.filter(({ topic, partition }) => this.#isSettled(`${topic}/${partition}`)));
    if (idle.size === 0) return;
    // The offset of the first record would keep the transaction markers before it.
    const release = [...idle].map(({ topic, partition }) => ({ topic, partition, offset: 0n }));
    try {
      await this.#member.commit(dropped.id, { release });
      dropped.batches = dropped.batches.filter((batch) => !idle.has(batch));
    } catch (error) {
      this.#onRequestError(error);
    }
  }

  /** Reports whether a partition has no running call, and nothing left to commit. */
  #isSettled(name: string): boolean {
    const partition = this.#buffer.partitions.get(name);
    if (!partition) return true;
    if (this.#turns.has(partition)) return false;
    return partition.revoked || !partition.leader.open.has(partition);
  }

  async #commitRest(leader: Leader): Promise<void> {
    const limitMs = this.#lifetime.stopping ? this.#context.settings.sessionTimeoutMs : LAST_COMMIT_MS;
    const deadline = performance.now() + limitMs;
    await leader.committing;
    while (leader.advanced) {
      await this.#startCommit(leader);
      if (!leader.advanced) return;
      if (performance.now() >= deadline) return this.#member.warn("finished records may be processed again");
      await sleep(RETRY_PAUSE_MS);
    }
  }
}
