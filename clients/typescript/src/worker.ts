// The loop of Client.work.
//
// 1. The worker asks for as many jobs as there are free slots. A job holds its slot until its result
//    is reported.
// 2. The next receive carries the acks of finished jobs. While the worker waits for anything but a
//    slot, acks go in a request of their own. Failures always do.
// 3. A timer enforces the timeouts, and extends the leases (leases.ts).
//
// A handler's signal is aborted when its lease is lost, as by a cancel. The job is reported only once the
// handler has returned, because the broker then starts the next job of its key. A handler is abandoned at
// its timeout, at the stop timeout, or one lease after such an abort. It then loses its slot.

import { type Call, type Cluster, sleep } from "./cluster.js";
import { BackOff, DeadLetter, describe, LeaseLost, Postpone, RetryLater, SkeinError } from "./errors.js";
import { type Hook, withHooks } from "./hooks.js";
import { ATTEMPT_TIMEOUT_MS } from "./http.js";
import { type Lease, Leases, TICK_MS } from "./leases.js";
import { Lifetime } from "./lifetime.js";
import { host } from "./node.js";
import { checkCount, checkFlag, checkHandler, checkLimit, checkOptions, type Topics } from "./options.js";
import { type Delivery, handlerSignals, nackCall, settleCall, type Settlements } from "./queue.js";
import type { DecodeOptions, Job, LeasedJob } from "./records.js";
import { RETRY_PAUSE_MS, Source } from "./source.js";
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
  /** How long jobs may continue after a stop before they return to the queue. The default is no limit. */
  stopTimeoutMs?: number;
  /** Run around each job's handler. The first is the outermost. */
  hooks?: readonly Hook[];
  /** Stops the worker. Without it, SIGINT and SIGTERM do. */
  signal?: AbortSignal;
}

/** The receipts that one request can extend. */
const MAX_CONCURRENCY = 1000;
const MAX_CARRIED_ACKS = 500;

/** A call of the handler for which the worker waits. */
interface Run {
  abort: AbortController;
  deadline: number;
}

function nameOf(job: Job): string {
  return `job ${job.topic}:${job.partition}:${job.offset}:${job.timestamp}`;
}

/** Returns the call that makes jobs ready again, without using up their deliveries. */
function giveBackCall(jobs: Job[]): Call<unknown> {
  return nackCall(jobs, "", { delayMs: 0, count: false });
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
  readonly #leases: Leases;

  /** Held jobs without a result. */
  readonly #running = new Map<Job, Run>();
  /** Held jobs whose ack is in no request yet. */
  readonly #acks: Job[] = [];
  /** A receive will take #acks soon. */
  #carrying = false;
  #acking = false;
  #wake = (): void => {};
  #backOffUntil = 0;
  #lastTick = performance.now();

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
    this.#leases = new Leases(cluster, this.#source, settlements, this.#lifetime, this.#jobTimeoutMs);
  }

  run(): Promise<void> {
    const warn = (text: string): void => this.#source.warn(text);
    return this.#lifetime.run("jobs", warn, () => this.#loop());
  }

  async #loop(): Promise<void> {
    this.#leases.start();
    const timer = setInterval(() => this.#tick(), TICK_MS);
    try {
      while (!this.#lifetime.stopping) await this.#receive();
    } finally {
      this.#lifetime.stop();
      await this.#waitUntil(() => this.#leases.held.size === 0);
      clearInterval(timer);
      this.#leases.close();
      await this.#awaitLateReceives();
    }
  }

  async #awaitLateReceives(): Promise<void> {
    while (this.#source.late.isPending && !this.#lifetime.isOverdue(performance.now())) await sleep(TICK_MS);
  }

  /** Resolves at the next tick, or earlier if a job has ended. */
  #nextChange(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  async #waitUntil(condition: () => boolean): Promise<void> {
    this.#stopCarrying();
    while (!condition()) await this.#nextChange();
  }

  // Receiving

  get #takesJobs(): boolean {
    return !this.#lifetime.stopping && performance.now() >= this.#backOffUntil;
  }

  async #receive(): Promise<void> {
    if (!this.#takesJobs) return this.#waitUntil(() => this.#takesJobs || this.#lifetime.stopping);
    this.#carrying = true;
    const carried = Math.min(this.#acks.length, MAX_CARRIED_ACKS);
    // Jobs whose acks are being repeated still hold their slots, so more than all slots can be taken.
    const free = this.#concurrency - this.#leases.held.size + carried;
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
      return sleep(RETRY_PAUSE_MS, this.#lifetime.signal);
    }
    const [first] = delivery.jobs;
    if (!first) return;
    if (!this.#takesJobs) return this.#handBack(delivery.jobs);
    if (delivery.suspect) return this.#isolate(first, delivery.turnMs || 2 * this.#source.leaseMs);
    const starts = delivery.jobs.map((received) => ({ received, job: { ...received } }));
    const jobs = starts.map(({ job }) => job);
    this.#leases.add(jobs, performance.now());
    return this.#start(starts);
  }

  async #handBack(jobs: Job[]): Promise<void> {
    this.#stopCarrying();
    try {
      await this.#source.send(giveBackCall(jobs));
    } catch (error) {
      if (!(error instanceof LeaseLost)) this.#source.warn(`unstarted jobs wait for their leases: ${String(error)}`);
    }
    this.#release(jobs);
  }

  /** The handler gets each job as it was received, and may change it. The worker keeps a copy. */
  async #start(starts: { received: LeasedJob<T>; job: Job }[]): Promise<void> {
    const deadline = performance.now() + this.#jobTimeoutMs;
    this.#carrying = true;
    const calls = starts.map(({ received, job }) => {
      const run = { abort: new AbortController(), deadline };
      this.#running.set(job, run);
      this.#settlements.set(job.receipt, undefined);
      return () => this.#handle(received, job, run.abort.signal);
    });
    for (const call of calls) void call();

    // Handlers that wait for nothing end meanwhile, so their acks go with the next receive.
    if (this.#leases.held.size < this.#concurrency && host.setImmediate) await new Promise<void>(host.setImmediate);
  }

  // Suspects

  /**
   * Runs a job that may have crashed a worker, so that another crash counts only against it.
   *
   * 1. The suspect is reserved until each other job has ended, or has run for a turn.
   * 2. The jobs of all the client's workers are reserved instead. The suspect starts once the broker confirms that.
   * 3. Its turn ends when it is reported, or after turnMs. The worker then receives again.
   */
  async #isolate(received: LeasedJob<T>, turnMs: number): Promise<void> {
    const job = { ...received };
    const leases = this.#leases;
    const { turns } = leases;
    this.#source.warn(`${nameOf(job)} may have crashed a worker, so it runs alone for up to ${turnMs / 1000}s`);
    leases.add([job], performance.now());
    const lease = leases.held.get(job) as Lease;
    const mayStart = (): boolean => this.#takesJobs && !lease.ended;
    const hasHadTurn = (held: Lease): boolean => performance.now() >= held.since + turnMs;
    const mustWait = (): boolean =>
      turns.current !== undefined || [...leases.held.values()].some((held) => held !== lease && !hasHadTurn(held));

    // No other worker may take the turn between the last check and its beginning.
    while (mayStart() && mustWait()) {
      leases.setWaiting(job);
      this.#stopCarrying();
      await this.#nextChange();
    }
    if (!mayStart()) {
      await this.#handBack([job]);
      return leases.setWaiting(undefined);
    }
    turns.current = job;
    try {
      leases.setWaiting(undefined);
      const deadline = performance.now() + this.#source.leaseMs;
      await this.#waitUntil(() => turns.areConfirmed || !mayStart() || performance.now() >= deadline);
      if (!turns.areConfirmed || !mayStart()) return await this.#handBack([job]);
      lease.since = performance.now();
      await this.#start([{ received, job }]);
      await this.#waitUntil(() => !leases.held.has(job) || hasHadTurn(lease));
    } finally {
      turns.current = undefined; // each worker notices at its next tick
    }
  }

  // Results

  async #handle(received: LeasedJob<T>, job: Job, signal: AbortSignal): Promise<void> {
    let nack: Call<unknown> | undefined;
    this.#leases.renewOrder();
    handlerSignals.set(received, signal);
    try {
      await this.#handler(received, signal);
    } catch (error) {
      if (error instanceof BackOff) {
        this.#backOffUntil = Math.max(this.#backOffUntil, performance.now() + error.delayMs);
      }
      if (!signal.aborted) nack = this.#nackFor(job, error);
    }
    this.#leases.renewOrder();
    const wasAwaited = this.#running.delete(job);
    if (!wasAwaited) return this.#lifetime.onAbandonedReturned(job);

    const settled = this.#settlements.get(job.receipt);
    // An ack would then drop the job or its outputs.
    if (settled === false) nack ??= nackCall(job, "its transaction or nack failed");
    if (settled) {
      this.#release([job]);
    } else if (signal.aborted) {
      await this.#report(job, giveBackCall([job]), { wasAborted: true }); // it may have given up by returning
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
  async #report(job: Job, result: Call<unknown>, { wasAborted = false } = {}): Promise<void> {
    for (;;) {
      try {
        await this.#source.send(result);
      } catch (error) {
        if (error instanceof SkeinError && error.transient && !this.#lifetime.stopping) {
          await sleep(RETRY_PAUSE_MS);
          continue;
        }
        const isExpected = wasAborted && error instanceof LeaseLost;
        if (!isExpected) this.#source.warn(`${nameOf(job)} may run again: ${String(error)}`);
      }
      return this.#release([job]);
    }
  }

  #release(jobs: Job[]): void {
    for (const job of jobs) {
      this.#leases.held.delete(job);
      this.#settlements.delete(job.receipt);
    }
    this.#wake();
  }

  // Interruptions

  #tick(): void {
    const now = performance.now();
    const lateMs = now - this.#lastTick - TICK_MS;
    this.#lastTick = now;
    if (lateMs > TICK_MS) this.#afterBlock(lateMs);
    this.#lifetime.checkHung(now);
    const stopIsOverdue = this.#lifetime.isOverdue(now);
    for (const [job, run] of this.#running) {
      if (now >= run.deadline) {
        const reason = `the job timed out after ${this.#jobTimeoutMs / 1000}s`;
        this.#abandon(job, run, reason, nackCall(job, reason));
      } else if (stopIsOverdue) {
        const reason = "the worker stopped before the job finished";
        this.#abandon(job, run, reason, this.#source.atMostOnce ? nackCall(job, reason) : giveBackCall([job]));
      } else {
        this.#abortIfLost(job, run, now);
      }
    }
    this.#leases.tick(now);
    this.#wake();
  }

  /**
   * It is unknown which handlers blocked the event loop, so each job is charged an equal share of the
   * time. Otherwise jobs that block in turn would all time out, although each is fast enough.
   */
  #afterBlock(blockedMs: number): void {
    const shareMs = blockedMs / this.#leases.held.size;
    for (const run of this.#running.values()) run.deadline += blockedMs - shareMs;
    this.#leases.renewOrder();
    if (blockedMs + TICK_MS > this.#source.leaseMs * 0.75) this.#warnBlocked();
  }

  #warnBlocked(): void {
    const effect = this.#leases.hasStandby ? "other jobs had to wait" : "jobs may run again";
    this.#cluster.warnOnce(
      `queue ${this.#source.queue}: the event loop was blocked for most of a lease, so ${effect}; ` +
        "move long computations to a worker thread, or set a longer lease",
    );
  }

  #abortIfLost(job: Job, run: Run, now: number): void {
    if (!this.#leases.held.get(job)?.ended || run.abort.signal.aborted) return;
    // A handler that settles its own job ends the lease too.
    if (this.#settlements.get(job.receipt) !== undefined) return;
    run.deadline = Math.min(run.deadline, now + this.#source.leaseMs);
    run.abort.abort(new LeaseLost("the job was canceled, or its lease was lost"));
  }

  #abandon(job: Job, run: Run, reason: string, result: Call<unknown>): void {
    this.#running.delete(job);
    this.#leases.end(job);
    this.#lifetime.onAbandoned(job);
    if (run.abort.signal.aborted) {
      this.#source.warn(`${nameOf(job)}: its handler ignores its signal`);
      return this.#release([job]);
    }
    run.abort.abort(new DOMException(reason, "TimeoutError"));
    this.#source.warn(`${nameOf(job)}: ${reason}`);
    void this.#report(job, result, { wasAborted: true });
  }
}
