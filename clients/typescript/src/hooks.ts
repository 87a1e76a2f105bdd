// Hooks around the handler of a worker or a consumer.

import type { GroupRecord } from "./group/record.js";
import type { LeasedJob } from "./records.js";

/**
 * Runs around the handler, which next calls. A hook that throws fails the job as a handler would. It can replace the
 * handler's error, but cannot turn it into a success.
 */
export type Hook = (job: LeasedJob<unknown>, next: () => Promise<void>) => unknown;

/** Like Hook, for each call of consume's handler, including retries. */
export type RecordHook = (record: GroupRecord, next: () => Promise<void>) => unknown;

/** Like Hook, for each call of consumeBatches' handler, including retries. */
export type BatchHook = (records: GroupRecord[], next: () => Promise<void>) => unknown;

type Run<I> = (input: I, signal: AbortSignal) => unknown;
type Around<I> = (input: I, next: () => Promise<void>) => unknown;

/** The first hook is the outermost. */
export function withHooks<I>(handler: Run<I>, hooks: readonly Around<I>[] = []): Run<I> {
  const areValid = Array.isArray(hooks) && hooks.every((hook) => typeof hook === "function");
  if (!areValid) throw new TypeError("hooks must be an array of functions");
  return hooks.reduceRight(withHook<I>, handler);
}

function withHook<I>(inner: Run<I>, hook: Around<I>): Run<I> {
  return async (input, signal) => {
    let result: unknown;
    let running: Promise<void> | undefined;
    let ended: Promise<void> | undefined;
    const run = async (): Promise<void> => {
      result = await inner(input, signal);
    };
    const next = (): Promise<void> => {
      running = run();
      ended = running.catch(() => {});
      return running;
    };

    try {
      await hook(input, next);
    } finally {
      await ended; // a hook that forgets to await must not end a call that is still running
    }
    if (!running) throw new TypeError("a hook returned without calling next, so the handler did not run");
    await running;
    return result;
  };
}
