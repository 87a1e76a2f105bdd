// Hooks around a job's handler.

import type { LeasedJob } from "./records.js";

/**
 * Runs around the handler, which next calls. A hook that throws fails the job as a handler would. It can replace the
 * handler's error, but cannot turn it into a success.
 */
export type Hook = (job: LeasedJob<unknown>, next: () => Promise<void>) => unknown;

type Run<T> = (job: LeasedJob<T>, signal: AbortSignal) => unknown;

/** The first hook is the outermost. */
export function withHooks<T>(handler: Run<T>, hooks: readonly Hook[] = []): Run<T> {
  const areValid = Array.isArray(hooks) && hooks.every((hook) => typeof hook === "function");
  if (!areValid) throw new TypeError("hooks must be an array of functions");
  return hooks.reduceRight(withHook<T>, handler);
}

function withHook<T>(inner: Run<T>, hook: Hook): Run<T> {
  return async (job, signal) => {
    let running: Promise<void> | undefined;
    let ended: Promise<void> | undefined;
    const run = async (): Promise<void> => {
      await inner(job, signal);
    };
    const next = (): Promise<void> => {
      running = run();
      ended = running.catch(() => {});
      return running;
    };

    try {
      await hook(job, next);
    } finally {
      await ended; // a hook that forgets to await must not end a job that is still running
    }
    if (!running) throw new TypeError("a hook returned without calling next, so the handler did not run");
    await running;
  };
}
