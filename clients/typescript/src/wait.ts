// The loop of Client.waitJob.

import { type Cluster, sleep } from "./cluster.js";
import { SkeinError } from "./errors.js";
import { ATTEMPT_TIMEOUT_MS } from "./http.js";
import { getJobCall, type JobState, type JobStatus } from "./jobs.js";
import { checkLimit, checkOptions, formatMs } from "./options.js";

export interface WaitOptions {
  /** After this time, the call throws a DOMException named TimeoutError. The default is no limit. */
  timeoutMs?: number;
  /** Makes the call throw the signal's reason. */
  signal?: AbortSignal;
}

export const FINISHED: JobState[] = ["acked", "dead", "canceled", "replaced", "settled"];
/** How long a broker holds each request. */
const WAIT_MS = 30_000;
/** A broker may respond early. */
const MIN_INTERVAL_MS = 1000;
/** How long after the caller's timeout a response may still arrive. */
const LAST_RESPONSE_MS = 1000;

export async function waitJob<T>(
  cluster: Cluster,
  queue: string,
  id: string,
  options: WaitOptions,
): Promise<JobStatus<T>> {
  checkOptions(options, "timeoutMs", "signal");
  const { signal } = options;
  const timeoutMs = checkLimit("timeoutMs", options.timeoutMs);
  const deadline = performance.now() + timeoutMs;
  const call = getJobCall<T>(queue, id);
  let warned = false;
  for (;;) {
    const askedAt = performance.now();
    const leftMs = Math.max(Math.ceil(deadline - askedAt), 0);
    const waitMs = Math.min(WAIT_MS, leftMs);
    let cause: SkeinError | undefined;
    try {
      const job = await cluster.run({
        ...call,
        query: { ...call.query, wait: formatMs("waitMs", waitMs) },
        waitMs,
        singleAttemptMs: Math.min(waitMs + ATTEMPT_TIMEOUT_MS, leftMs + LAST_RESPONSE_MS),
        inLoop: true,
        outlastsProxy: true,
        signal,
      });
      if (FINISHED.includes(job.state)) return job;
    } catch (error) {
      signal?.throwIfAborted();
      if (!(error instanceof SkeinError && error.transient)) throw error;
      if (!warned) cluster.warn(`retrying: ${error.message}`);
      warned = true;
      cause = error;
    }
    const now = performance.now();
    if (now >= deadline) {
      const message = `job ${id} was not seen to finish within ${timeoutMs / 1000}s`;
      throw Object.assign(new DOMException(message, "TimeoutError"), { cause });
    }
    await sleep(Math.max(Math.min(askedAt + MIN_INTERVAL_MS, deadline) - now, 0), signal);
  }
}
