// How work and consume stop.

import { describe } from "./errors.js";
import { checkLimit } from "./options.js";
import { stopOnSignals } from "./signals.js";

export type Warn = (message: string, cause?: unknown) => void;

/** One run of a loop, which an AbortSignal or the process's signals stop. */
export class Lifetime {
  readonly signal: AbortSignal | undefined;
  readonly #stopTimeoutMs: number;
  #stopped = false;
  #deadline = Infinity;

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

  /** Runs the loop. Its error is also logged, because a loop in the background may never be awaited. */
  async run(unit: "jobs" | "records", warn: Warn, loop: () => Promise<void>): Promise<void> {
    const onSignal = (): void => {
      this.stop();
      warn(`finishing the running ${unit}; signal again to exit at once`);
    };
    const releaseSignals = this.signal ? undefined : stopOnSignals(onSignal);
    try {
      await loop();
    } catch (error) {
      warn(`stopped by an error: ${describe(error)}`);
      throw error;
    } finally {
      releaseSignals?.();
    }
  }
}
