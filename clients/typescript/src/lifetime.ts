// How work and consume stop.

import { describe } from "./errors.js";
import { checkLimit } from "./options.js";
import { abandoned, stopOnSignals } from "./signals.js";

export type Warn = (message: string, cause?: unknown) => void;

/** The number of hung handlers at which a loop ends. Each keeps its job, its connections and more. */
const MAX_HUNG = 100;
/** An abandoned handler is hung after this time. Any number may time out together, and return. */
const HUNG_MS = 5000;

/** One run of a loop, which an AbortSignal or the process's signals stop. */
export class Lifetime {
  readonly signal: AbortSignal | undefined;
  readonly #stopTimeoutMs: number;
  #stopped = false;
  #deadline = Infinity;
  /** The calls that still run, although the loop no longer waits for them, and since when. */
  readonly #abandoned = new Map<object, number>();
  #failure: Error | undefined;

  constructor(options: { signal?: AbortSignal; stopTimeoutMs?: number }) {
    this.signal = options.signal;
    this.#stopTimeoutMs = checkLimit("stopTimeoutMs", options.stopTimeoutMs);
  }

  get stopping(): boolean {
    return this.#stopped || this.signal?.aborted === true;
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Reports whether running handlers must be abandoned. The stop timeout counts from the first call after a stop. */
  isOverdue(now: number): boolean {
    if (this.stopping) this.#deadline = Math.min(this.#deadline, now + this.#stopTimeoutMs);
    return now >= this.#deadline;
  }

  onAbandoned(call: object): void {
    this.#abandoned.set(call, performance.now());
    abandoned.handlers++;
  }

  onAbandonedReturned(call: object): void {
    this.#abandoned.delete(call);
    abandoned.handlers--;
  }

  /** Stops the loop, and makes run throw, if too many handlers never return. */
  checkHung(now: number): void {
    if (this.stopping || this.#abandoned.size < MAX_HUNG) return;
    const hung = [...this.#abandoned.values()].filter((since) => now - since >= HUNG_MS).length;
    if (hung < MAX_HUNG) return;
    this.#failure = new Error(`${hung} handlers still run after their timeout or cancel; restart the process`);
    this.stop();
  }

  /** Runs the loop. Its error is also logged, because a loop in the background may never be awaited. */
  async run(unit: "jobs" | "records", warn: Warn, loop: () => Promise<void>): Promise<void> {
    const onSignal = (): void => {
      this.stop();
      warn(`finishing the running ${unit}; signal again to exit at once`);
    };
    const releaseSignals = this.signal ? undefined : stopOnSignals(onSignal);
    try {
      await loop();
      if (this.#failure) throw this.#failure;
    } catch (error) {
      warn(`stopped by an error: ${describe(error)}`);
      throw error;
    } finally {
      releaseSignals?.();
    }
  }
}
