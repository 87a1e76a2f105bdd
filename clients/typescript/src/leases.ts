// The leases of a worker's jobs, and their extensions.
//
// Once a job has gone a second without an extension, all are extended. The response shows which were
// canceled. Shorter jobs cause no request. While a handler blocks the event loop, a standby thread
// extends the leases.
//
// An extension either confirms that its jobs have started, or reserves them. If a reserved lease expires,
// the broker counts neither a crash nor a delivery. #shouldReserve decides which a job gets, and a change of
// that decision is sent at once. Each request waits for the response to the last, so an earlier decision
// cannot overtake a later one. A request that has timed out may still do so, but the next one corrects that.

import type { Cluster } from "./cluster.js";
import type { Lifetime } from "./lifetime.js";
import { segment } from "./options.js";
import { extensionFields, type Settlements } from "./queue.js";
import type { Job } from "./records.js";
import { RETRY_PAUSE_MS, type Source } from "./source.js";
import { Standby } from "./standby.js";

export const TICK_MS = 100;
const EXTEND_MS = 1000;

export interface Lease {
  /** When the job was received or, if it had to wait, when it started. */
  since: number;
  extendedAt: number;
  /** As the broker has it. Undefined while a change is unconfirmed. */
  reserved: boolean | undefined;
  /** It was lost or given up, and is no longer extended. */
  ended: boolean;
}

/** The turns of suspects. The workers of a client share them, because a crash ends all their jobs. */
export class Turns {
  /** The suspect that has its turn. */
  current: Job | undefined;
  readonly workers = new Set<Leases>();

  get areConfirmed(): boolean {
    return [...this.workers].every((leases) => leases.areConfirmed);
  }
}

const turnsOf = new WeakMap<Cluster, Turns>();

/** The jobs that hold a worker's slots. */
export class Leases {
  readonly held = new Map<Job, Lease>();
  readonly turns: Turns;
  readonly #cluster: Cluster;
  readonly #source: Source<unknown>;
  readonly #settlements: Settlements;
  readonly #lifetime: Lifetime;
  readonly #jobTimeoutMs: number;
  /** By whether its order reserves the jobs. */
  readonly #standbys = new Map<boolean, Standby>();
  #waiting: Job | undefined;
  #extending = false;
  #retryAt = 0;
  #orderedAt = 0;

  constructor(
    cluster: Cluster,
    source: Source<unknown>,
    settlements: Settlements,
    lifetime: Lifetime,
    jobTimeoutMs: number,
  ) {
    this.#cluster = cluster;
    this.#source = source;
    this.#settlements = settlements;
    this.#lifetime = lifetime;
    this.#jobTimeoutMs = jobTimeoutMs;
    this.turns = turnsOf.get(cluster) ?? new Turns();
    turnsOf.set(cluster, this.turns);
  }

  get hasStandby(): boolean {
    return this.#standbys.get(false)?.available === true;
  }

  /** Reports whether the broker has each lease as it should be. */
  get areConfirmed(): boolean {
    return this.#open().every(([job, lease]) => lease.reserved === this.#shouldReserve(job));
  }

  start(): void {
    this.turns.workers.add(this);
    if (this.#cluster.hasOwnFetch) return; // a thread cannot call that function
    const onFailure = (failure: string): void =>
      this.#cluster.warnOnce(`queue ${this.#source.queue}: the standby thread cannot extend leases: ${failure}`);
    for (const reserve of [true, false]) this.#standbys.set(reserve, new Standby(onFailure));
  }

  close(): void {
    this.turns.workers.delete(this);
    for (const standby of this.#standbys.values()) standby.close();
    this.#standbys.clear();
  }

  add(jobs: Job[], now: number): void {
    for (const job of jobs) this.held.set(job, { since: now, extendedAt: now, reserved: false, ended: false });
    this.#orderStandby(); // before a handler can block
  }

  /** Stops extending a lease. */
  end(job: Job): void {
    const lease = this.held.get(job);
    if (lease) lease.ended = true;
  }

  /** Names the suspect that waits for its turn. */
  setWaiting(job: Job | undefined): void {
    this.#waiting = job;
    this.#orderStandby();
    this.tick(performance.now());
  }

  tick(now: number): void {
    if (this.#extending || now < this.#retryAt) return;
    const open = this.#open();
    if (open.length === 0) return this.#orderStandby(); // which withdraws the order
    const stale = now - Math.min(EXTEND_MS, this.#source.leaseMs / 4);
    const isStale = open.some(([, lease]) => lease.extendedAt <= stale);
    if (isStale || !this.areConfirmed) void this.#extendAll();
  }

  /** Shows the standby thread that no single handler has blocked the event loop up to the job timeout. */
  renewOrder(): void {
    const expires = this.#jobTimeoutMs !== Infinity && this.held.size > 0;
    if (expires && performance.now() - this.#orderedAt > TICK_MS) this.#orderStandby();
  }

  /** Reports whether the end of the process should cost the job nothing. */
  #shouldReserve(job: Job): boolean {
    if (job === this.#waiting) return true;
    if (this.#source.atMostOnce) return false;
    const isBesideSuspect = this.turns.current !== undefined && job !== this.turns.current;
    return this.#lifetime.stopping || isBesideSuspect;
  }

  #open(): [Job, Lease][] {
    return [...this.held].filter(([job, lease]) => !lease.ended && !this.#settlements.get(job.receipt));
  }

  async #extendAll(): Promise<void> {
    this.#extending = true;
    if (!this.areConfirmed) this.#orderStandby();
    await this.#extend(true);
    await this.#extend(false);
    this.#extending = false;
    this.#orderStandby();
  }

  async #extend(reserve: boolean): Promise<void> {
    const now = performance.now();
    const leases = new Map(this.#open().filter(([job]) => this.#shouldReserve(job) === reserve));
    if (leases.size === 0) return;
    for (const lease of leases.values()) {
      if (lease.reserved !== reserve) lease.reserved = undefined;
    }
    const lost = await this.#source.extend([...leases.keys()], !reserve);
    if (!lost) {
      this.#retryAt = now + RETRY_PAUSE_MS;
      return;
    }
    for (const lease of leases.values()) {
      lease.extendedAt = now;
      lease.reserved = reserve;
    }
    for (const job of lost) this.end(job);
  }

  /** Has the standby thread extend the leases if the event loop has not done so within a quarter of a lease. */
  #orderStandby(): void {
    const { queue, leaseMs } = this.#source;
    const now = performance.now();
    const epoch = Date.now() - now;
    const open = this.#open();
    this.#orderedAt = now;
    for (const [reserve, standby] of this.#standbys) {
      const leases = open.filter(([job]) => this.#shouldReserve(job) === reserve);
      if (leases.length === 0) {
        standby.set(undefined);
        continue;
      }
      const oldest = Math.min(...leases.map(([, lease]) => lease.extendedAt));
      standby.set({
        from: epoch + Math.max(oldest + leaseMs / 4, this.#retryAt) + leaseMs / 8,
        until: Math.min(epoch + now + this.#jobTimeoutMs, Number.MAX_SAFE_INTEGER), // JSON has no Infinity
        urls: this.#cluster.urls(`/queues/${segment(queue)}/extend`),
        authorization: this.#source.authorization,
        intervalMs: leaseMs / 4,
        body: { receipts: leases.map(([job]) => job.receipt), ...extensionFields(leaseMs, !reserve) },
      });
    }
  }
}
