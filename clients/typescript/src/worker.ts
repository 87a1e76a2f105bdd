// The loop of Client.work.

import { ATTEMPT_TIMEOUT_MS, type Call, type Cluster, sleep } from "./cluster.js";
import { DeadLetter, LeaseLost, RetryLater, SkeinError } from "./errors.js";
import { checkOptions, formatMs } from "./options.js";
import { nackCall, receiveCall, settleCall, type Settlements } from "./queue.js";
import type { Job } from "./records.js";

/** leaseLost is aborted when another worker may have the job. A long handler can then give up. */
export type Handler<T> = (job: Job<T>, leaseLost: AbortSignal) => unknown;

export interface WorkOptions {
  /** Jobs that run at once, up to 1,000. The default is 1. */
  concurrency?: number;
  /** How long the jobs of a crashed worker wait. The default is 30 seconds. */
  leaseMs?: number;
  /** Stops the worker. Without it, SIGINT and SIGTERM do. */
  signal?: AbortSignal;
}

/** A stopping worker lets its receive end, because an aborted one could strand leased jobs. */
const RECEIVE_WAIT_MS = 2000;
const RETRY_PAUSE_MS = 250;
/** The receipts that one request can extend. */
const MAX_CONCURRENCY = 1000;

type Listen = (name: string, listener: () => void) => void;

/** Aborts stop at the first SIGINT or SIGTERM, and leaves the second to Node. */
function stopOnSignals(stop: AbortController, announce: () => void): void {
  const { process } = globalThis as { process?: { on?: Listen; off?: Listen } };
  const abort = (): void => {
    stop.abort();
    announce();
  };
  for (const name of ["SIGINT", "SIGTERM"]) {
    process?.on?.(name, abort);
    stop.signal.addEventListener("abort", () => process?.off?.(name, abort));
  }
}

/** One call of Client.work. */
export class Worker<T> {
  readonly #cluster: Cluster;
  readonly #settlements: Settlements;
  readonly #handler: Handler<T>;
  readonly #concurrency: number;
  readonly #leaseMs: number;
  readonly #signal: AbortSignal | undefined;
  /** A job stays here until its result is reported. The controller signals a lost lease. */
  readonly #running = new Map<Job<T>, AbortController>();
  #jobEnded = (): void => {};

  constructor(cluster: Cluster, settlements: Settlements, handler: Handler<T>, options: WorkOptions) {
    checkOptions(options, "concurrency", "leaseMs", "signal");
    const { concurrency = 1, leaseMs = 30_000, signal } = options;
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > MAX_CONCURRENCY) {
      throw new RangeError(`concurrency must be from 1 to ${MAX_CONCURRENCY}`);
    }
    if (!(leaseMs >= 1000 && leaseMs <= 12 * 3600_000))
      throw new RangeError("leaseMs must be from 1 second to 12 hours");
    this.#cluster = cluster;
    this.#settlements = settlements;
    this.#handler = handler;
    this.#concurrency = concurrency;
    this.#leaseMs = leaseMs;
    this.#signal = signal;
  }

  async run(queue: string, topic: string): Promise<void> {
    const signals = new AbortController();
    const stopping = `queue ${queue}: finishing the running jobs; signal again to exit at once`;
    if (!this.#signal) stopOnSignals(signals, () => this.#cluster.warn(stopping));
    const done = new AbortController();
    const extender = this.#keepLeases(done.signal);
    try {
      await this.#receiveUntil(this.#signal ?? signals.signal, queue, topic);
    } finally {
      while (this.#running.size > 0) await this.#nextJobEnd();
      signals.abort();
      done.abort();
      await extender;
    }
  }

  #nextJobEnd(): Promise<void> {
    return new Promise((resolve) => (this.#jobEnded = resolve));
  }

  async #receiveUntil(stop: AbortSignal, queue: string, topic: string): Promise<void> {
    let failing = false;
    while (!stop.aborted) {
      const free = this.#concurrency - this.#running.size;
      if (free <= 0) {
        await this.#nextJobEnd();
        continue;
      }
      try {
        const call = receiveCall<T>(queue, topic, free, RECEIVE_WAIT_MS, this.#leaseMs);
        const jobs = await this.#cluster.run({ ...call, singleAttemptMs: ATTEMPT_TIMEOUT_MS + RECEIVE_WAIT_MS });
        for (const job of jobs) void this.#handle(job);
        failing = false;
      } catch (error) {
        // Waiting also helps for a topic that does not exist yet.
        if (!(error instanceof SkeinError)) throw error;
        if (!error.transient && !(error.status === 404 && error.message.includes("unknown topic"))) throw error;
        if (!failing) this.#cluster.warn(`queue ${queue}: retrying: ${error.message}`);
        failing = true;
        await sleep(RETRY_PAUSE_MS, stop);
      }
    }
  }

  async #handle(received: Job<T>): Promise<void> {
    const job = { ...received }; // the handler may change its copy
    const lease = new AbortController();
    const name = `queue ${job.queue}: job ${job.topic}/${job.partition}@${job.offset}`;
    this.#running.set(job, lease);
    this.#settlements.set(job.receipt, undefined);
    try {
      let call: Call<unknown>;
      try {
        await this.#handler(received, lease.signal);
        // An ack would then drop the job or its outputs.
        const failed = this.#settlements.get(job.receipt) === false;
        call = failed ? nackCall(job, "its transaction or nack failed") : settleCall("ack", job);
      } catch (error) {
        if (error instanceof DeadLetter) {
          call = nackCall(job, error.message, undefined, true);
        } else if (error instanceof RetryLater) {
          call = nackCall(job, error.message, error.delayMs);
        } else {
          this.#cluster.warn(`${name} failed`, error);
          call = nackCall(job, String(error));
        }
      }
      if (!this.#settlements.get(job.receipt)) await this.#cluster.run(call);
    } catch (error) {
      this.#cluster.warn(`${name} may run again: ${String(error)}`);
    } finally {
      this.#running.delete(job);
      this.#settlements.delete(job.receipt);
      this.#jobEnded();
    }
  }

  async #keepLeases(done: AbortSignal): Promise<void> {
    const intervalMs = this.#leaseMs / 4;
    let pauseMs = intervalMs;
    while (!done.aborted) {
      await sleep(pauseMs, done);
      pauseMs = intervalMs;
      const jobs = [...this.#running]
        .filter(([job, lease]) => !lease.signal.aborted && !this.#settlements.get(job.receipt))
        .map(([job]) => job);
      if (jobs.length === 0) continue;
      let lost: Job<T>[] = [];
      try {
        const call = settleCall("extend", jobs, { lease: formatMs("leaseMs", this.#leaseMs) });
        lost = await this.#cluster.run({ ...call, singleAttemptMs: Math.min(intervalMs, ATTEMPT_TIMEOUT_MS) });
      } catch (error) {
        if (error instanceof LeaseLost) lost = jobs;
        else if (error instanceof SkeinError && error.transient) pauseMs = RETRY_PAUSE_MS;
        else this.#cluster.warn(`extending leases: ${String(error)}`);
      }
      for (const job of lost) {
        // A lease that the handler has ended is not lost.
        if (this.#settlements.get(job.receipt) === undefined)
          this.#running.get(job)?.abort(new LeaseLost("the lease was lost"));
      }
    }
  }
}
