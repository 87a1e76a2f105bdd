// The loop of Client.work.
//
// 1. The worker asks for as many jobs as there are free slots. A job holds its slot until its result
//    is reported.
// 2. The next receive carries the acks of finished jobs. While the worker waits for anything but a
//    slot, acks go in a request of their own. Failures always do.
// 3. A timer enforces the timeouts, and renews all leases in one request. While a handler blocks the
//    event loop, a standby thread renews them.

import { type Call, type Cluster, sleep } from "./cluster.js";
import { DeadLetter, describe, LeaseLost, Postpone, RetryLater, SkeinError } from "./errors.js";
import { type Hook, withHooks } from "./hooks.js";
import { ATTEMPT_TIMEOUT_MS } from "./http.js";
import { Lifetime } from "./lifetime.js";
import { host } from "./node.js";
import {
  checkCount,
  checkFlag,
  checkHandler,
  checkLimit,
  checkOptions,
  formatMs,
  segment,
  type Topics,
} from "./options.js";
import { type Delivery, nackCall, settleCall, type Settlements } from "./queue.js";
import type { DecodeOptions, Job, LeasedJob } from "./records.js";
import { abandoned } from "./signals.js";
import { RETRY_PAUSE_MS, Source } from "./source.js";
import { Standby } from "./standby.js";
import { traceOf } from "./trace.js";

/**
 * signal is aborted when the job has timed out, was canceled, or may be with another worker. The handler should
 * then give up. To use the job's id, make J a LeasedJob.
 */
export type Handler<T, J = Job<T>> = (job: J, signal: AbortSignal) => unknown;

export interface WorkOptions extends DecodeOptions {
  /** Jobs that run at once, up to 1,000. The default is 1. */
  concurrency?: number;
  /** How long the jobs of a crashed worker wait. The default is the queue's setting. */
  leaseMs?: number;
  /** How long a job may run before it fails. The default is no limit. */
  jobTimeoutMs?: number;
  /** How long jobs may continue after a stop before they fail. The default is no limit. */
  stopTimeoutMs?: number;
  /** Run around each job's handler. The first is the outermost. */
  hooks?: readonly Hook[];
  /** Stops the worker. Without it, SIGINT and SIGTERM do. */
  signal?: AbortSignal;
}

/** The receipts that one request can extend. */
const MAX_CONCURRENCY = 1000;
const MAX_CARRIED_ACKS = 500;
const TICK_MS = 100;

/** A job that holds a slot. */
interface Slot {
  abort: AbortController;
  deadline: number;
  /** It has no result yet. */
  running: boolean;
  /** Its lease must not be extended. */
  givenUp: boolean;
}

/** The clusters of the clients that are running a suspect. Those of two queues must not meet. */
const isolating = new WeakSet<Cluster>();

function nameOf(job: Job): string {
  return `job ${job.topic}:${job.partition}:${job.offset}:${job.timestamp}`;
}

/** One call of Client.work. */
export class Worker<T> {
  readonly #cluster: Cluster;
  readonly #settlements: Settlements;
  readonly #source: Source<T>;
  readonly #handler: Handler<T, LeasedJob<T>>;
  readonly #concurrency: number;
  readonly #jobTimeoutMs: number;
  readonly #lifetime: Lifetime;
  #standby: Standby | undefined;

  readonly #held = new Map<Job, Slot>();
  /** Held jobs whose ack is in no request yet. */
  readonly #acks: Job[] = [];
  /** A receive will take #acks soon. */
  #carrying = false;
  #acking = false;
  #wake = (): void => {};
  #extendAt = Infinity;
  #extending = false;
  #lastTick = performance.now();
  #orderedAt = 0;

  constructor(
    cluster: Cluster,
    settlements: Settlements,
    queue: string,
    topic: Topics,
    handler: Handler<T, LeasedJob<T>>,
    options: WorkOptions,
  ) {
    checkOptions(options, "concurrency", "leaseMs", "jobTimeoutMs", "stopTimeoutMs", "signal", "hooks", "decode");
    const { concurrency = 1, leaseMs } = options;
    checkHandler(handler);
    checkCount("concurrency", concurrency, MAX_CONCURRENCY);
    if (leaseMs !== undefined && !(leaseMs >= 1000 && leaseMs <= 12 * 3600_000)) {
      throw new RangeError("leaseMs must be from 1 second to 12 hours");
    }
    this.#cluster = cluster;
    this.#settlements = settlements;
    this.#source = new Source(cluster, queue, topic, leaseMs, checkFlag("decode", options.decode));
    this.#handler = withHooks<LeasedJob<T>>(handler, options.hooks);
    this.#concurrency = concurrency;
    this.#jobTimeoutMs = checkLimit("jobTimeoutMs", options.jobTimeoutMs);
    this.#lifetime = new Lifetime(options);
  }

  run(): Promise<void> {
    const warn = (text: string): void => this.#source.warn(text);
    return this.#lifetime.run("jobs", warn, () => this.#loop());
  }

  async #loop(): Promise<void> {
    const onFailure = (failure: string): void =>
      this.#cluster.warnOnce(`queue ${this.#source.queue}: the standby thread cannot extend leases: ${failure}`);
    if (!this.#cluster.hasOwnFetch) this.#standby = new Standby(onFailure); // a thread cannot call that function
    const timer = setInterval(() => this.#tick(), TICK_MS);
    try {
      while (!this.#lifetime.stopping) await this.#receive();
    } finally {
      this.#lifetime.stop();
      await this.#drain();
      clearInterval(timer);
      this.#standby?.close();
      await this.#awaitLateReceives();
    }
  }

  async #awaitLateReceives(): Promise<void> {
    while (this.#source.late.isPending && !this.#lifetime.isOverdue(performance.now())) await sleep(TICK_MS);
  }

  #nextChange(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  // Receiving

  async #receive(): Promise<void> {
    this.#carrying = true;
    const carried = Math.min(this.#acks.length, MAX_CARRIED_ACKS);
    // Jobs whose acks are being repeated still hold their slots, so more than all slots can be taken.
    const free = this.#concurrency - this.#held.size + carried;
    if (free <= 0) {
      if (carried > 0) this.#stopCarrying();
      return this.#nextChange();
    }
    const acks = this.#acks.splice(0, carried);
    if (acks.length === 0) this.#stopCarrying();

    let delivery: Delivery<T> | undefined;
    try {
      delivery = await this.#source.receive(free, acks);
    } finally {
      this.#acked(acks, delivery?.lostAcks);
    }
    if (!delivery) {
      this.#stopCarrying();
      await sleep(RETRY_PAUSE_MS, this.#lifetime.signal);
    } else if (delivery.jobs.length > 0) {
      await (delivery.suspect ? this.#isolate(delivery.jobs) : this.#start(delivery.jobs));
    }
  }

  async #handBack(jobs: Job[]): Promise<void> {
    try {
      await this.#source.send(nackCall(jobs, "", { count: false }));
    } catch (error) {
      this.#source.warn(`unstarted jobs wait for their leases: ${String(error)}`);
    }
  }

  async #start(jobs: LeasedJob<T>[]): Promise<void> {
    if (this.#lifetime.stopping) return this.#handBack(jobs);
    const now = performance.now();
    const starts = jobs.map((received) => {
      const job = { ...received }; // the handler may change its copy
      const slot = { abort: new AbortController(), deadline: now + this.#jobTimeoutMs, running: true, givenUp: false };
      this.#held.set(job, slot);
      this.#settlements.set(job.receipt, undefined);
      return () => this.#handle(received, job, slot);
    });
    this.#carrying = true;
    this.#planExtension(now + this.#source.leaseMs / 4); // before a handler can block
    for (const start of starts) void start();

    // Handlers that wait for nothing end meanwhile, so their acks go with the next receive.
    if (this.#held.size < this.#concurrency && host.setImmediate) await new Promise<void>(host.setImmediate);
  }

  /** Runs a job that may have crashed a worker, with no other job beside it. */
  async #isolate(suspect: LeasedJob<T>[]): Promise<void> {
    this.#stopCarrying();
    let extendAt: number | undefined;
    while (this.#held.size > 0 || isolating.has(this.#cluster)) {
      if (this.#lifetime.stopping) return this.#handBack(suspect);
      if (extendAt === undefined || performance.now() >= extendAt) {
        const lost = await this.#source.extend(suspect, false);
        if (lost?.length) return;
        extendAt = performance.now() + this.#extendPauseMs(lost);
      }
      await sleep(TICK_MS);
    }
    isolating.add(this.#cluster);
    try {
      const lost = extendAt === undefined ? [] : await this.#source.extend(suspect);
      if (lost?.length === 0) await this.#start(suspect);
      await this.#drain();
    } finally {
      isolating.delete(this.#cluster);
    }
  }

  async #drain(): Promise<void> {
    this.#stopCarrying();
    while (this.#held.size > 0) await this.#nextChange();
  }

  // Results

  async #handle(received: LeasedJob<T>, job: Job, slot: Slot): Promise<void> {
    let nack: Call<unknown> | undefined;
    this.#renewOrder();
    try {
      await this.#handler(received, slot.abort.signal);
    } catch (error) {
      if (slot.running) nack = this.#nackFor(job, error);
    }
    this.#renewOrder();
    if (!slot.running) {
      abandoned.handlers--; // it has timed out
      return;
    }
    slot.running = false;

    const settled = this.#settlements.get(job.receipt);
    // An ack would then drop the job or its outputs.
    if (settled === false) nack ??= nackCall(job, "its transaction or nack failed");
    if (settled) {
      this.#release([job]);
    } else if (nack) {
      await this.#report(job, nack);
    } else {
      this.#acks.push(job);
      if (!this.#carrying) void this.#flushAcks();
      this.#wake();
    }
  }

  #nackFor(job: Job, error: unknown): Call<unknown> {
    const trace = traceOf(error);
    if (error instanceof DeadLetter) return nackCall(job, error.message, { dead: true, ...trace });
    if (error instanceof Postpone) return nackCall(job, error.message, { delayMs: error.delayMs, count: false });
    if (error instanceof RetryLater) {
      return nackCall(job, error.message || `the handler threw ${error.name}`, { delayMs: error.delayMs, ...trace });
    }
    this.#source.warn(`${nameOf(job)} failed`, error);
    return nackCall(job, describe(error), trace);
  }

  #stopCarrying(): void {
    this.#carrying = false;
    void this.#flushAcks();
  }

  async #flushAcks(): Promise<void> {
    if (this.#acking) return;
    this.#acking = true;
    await Promise.resolve(); // for the jobs that end together
    while (this.#acks.length > 0 && !this.#carrying) {
      const jobs = this.#acks.splice(0);
      const lost = await this.#source.send(settleCall("ack", jobs), ATTEMPT_TIMEOUT_MS).catch(() => undefined);
      this.#acked(jobs, lost);
    }
    this.#acking = false;
  }

  /** If the request failed, repeats each ack alone, so that one partition holds up no other. */
  #acked(jobs: Job[], lost: Job[] | undefined): void {
    if (!lost) {
      for (const job of jobs) void this.#report(job, settleCall("ack", job));
      return;
    }
    this.#release(jobs);
    for (const job of lost) this.#source.warn(`${nameOf(job)} may run again: the lease was lost`);
  }

  /** Sends a result, through any outage unless the worker is stopping. */
  async #report(job: Job, result: Call<unknown>): Promise<void> {
    for (;;) {
      try {
        await this.#source.send(result);
      } catch (error) {
        if (error instanceof SkeinError && error.transient && !this.#lifetime.stopping) {
          await sleep(RETRY_PAUSE_MS);
          continue;
        }
        this.#source.warn(`${nameOf(job)} may run again: ${String(error)}`);
      }
      return this.#release([job]);
    }
  }

  #release(jobs: Job[]): void {
    for (const job of jobs) {
      this.#held.delete(job);
      this.#settlements.delete(job.receipt);
    }
    this.#wake();
  }

  // Timeouts and leases

  #tick(): void {
    const now = performance.now();
    const lateMs = now - this.#lastTick - TICK_MS;
    this.#lastTick = now;
    if (lateMs > TICK_MS) this.#afterBlock(lateMs);
    const stopIsOverdue = this.#lifetime.isOverdue(now);
    for (const [job, slot] of this.#held) {
      if (!slot.running) continue;
      if (now >= slot.deadline) this.#abandon(job, slot, `the job timed out after ${this.#jobTimeoutMs / 1000}s`);
      else if (stopIsOverdue) this.#abandon(job, slot, "the worker stopped before the job finished");
    }
    if (now >= this.#extendAt && !this.#extending) void this.#extend(now);
  }

  /**
   * It is unknown which handlers blocked the event loop, so each job is charged an equal share of the
   * time. Otherwise jobs that block in turn would all time out, although each is fast enough.
   */
  #afterBlock(blockedMs: number): void {
    const shareMs = blockedMs / this.#held.size;
    for (const slot of this.#held.values()) slot.deadline += blockedMs - shareMs;
    this.#renewOrder();
    if (blockedMs + TICK_MS > this.#source.leaseMs * 0.75) this.#warnBlocked();
  }

  #warnBlocked(): void {
    const effect = this.#standby?.available ? "other jobs had to wait" : "jobs may run again";
    this.#cluster.warnOnce(
      `queue ${this.#source.queue}: the event loop was blocked for most of a lease, so ${effect}; ` +
        "move long computations to a worker thread, or set a longer lease",
    );
  }

  #abandon(job: Job, slot: Slot, reason: string): void {
    abandoned.handlers++;
    slot.running = false;
    slot.givenUp = true;
    slot.abort.abort(new DOMException(reason, "TimeoutError"));
    this.#source.warn(`${nameOf(job)}: ${reason}`);
    void this.#report(job, nackCall(job, reason));
  }

  #openLeases(): Job[] {
    const open: Job[] = [];
    for (const [job, slot] of this.#held) {
      if (!slot.givenUp && !this.#settlements.get(job.receipt)) open.push(job);
    }
    return open;
  }

  #extendPauseMs(lost: Job[] | undefined): number {
    return lost ? this.#source.leaseMs / 4 : RETRY_PAUSE_MS;
  }

  async #extend(now: number): Promise<void> {
    const jobs = this.#openLeases();
    this.#extending = true;
    const lost = jobs.length > 0 ? await this.#source.extend(jobs) : [];
    this.#extending = false;
    for (const job of lost ?? []) {
      const slot = this.#held.get(job);
      // A lease that the job's own result has ended is not lost.
      if (!slot?.running || this.#settlements.get(job.receipt) !== undefined) continue;
      slot.givenUp = true;
      slot.abort.abort(new LeaseLost("the lease was lost"));
    }
    this.#extendAt = Infinity;
    if (this.#held.size > 0) this.#planExtension(now + this.#extendPauseMs(lost));
    else this.#standby?.set(undefined);
  }

  /** Has all leases extended by the given time, or soon after it by the standby thread. */
  #planExtension(at: number): void {
    this.#extendAt = Math.min(this.#extendAt, at);
    this.#orderStandby();
  }

  /** Shows the standby thread that no single handler has blocked the event loop up to the job timeout. */
  #renewOrder(): void {
    const expires = this.#jobTimeoutMs !== Infinity && this.#held.size > 0;
    if (expires && performance.now() - this.#orderedAt > TICK_MS) this.#orderStandby();
  }

  #orderStandby(): void {
    const { queue, leaseMs } = this.#source;
    const now = performance.now();
    const epoch = Date.now() - now;
    this.#orderedAt = now;
    const receipts = this.#openLeases().map((job) => job.receipt);
    if (receipts.length === 0) return this.#standby?.set(undefined);
    this.#standby?.set({
      from: epoch + this.#extendAt + leaseMs / 8,
      until: Math.min(epoch + now + this.#jobTimeoutMs, Number.MAX_SAFE_INTEGER), // JSON has no Infinity
      urls: this.#cluster.urls(`/queues/${segment(queue)}/extend`),
      authorization: this.#source.authorization,
      intervalMs: leaseMs / 4,
      body: { receipts, lease: formatMs("leaseMs", leaseMs) },
    });
  }
}
