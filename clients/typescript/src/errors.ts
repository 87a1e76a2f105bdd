import { stringifyJSON } from "./json.js";
import { formatMs } from "./options.js";

const MAX_DELAY_DAYS = 7;
export const MAX_CAUSES = 3;

/** What is known about a request's last attempt. */
export interface Failure {
  status?: number;
  reason?: string;
  transient?: boolean;
  cause?: unknown;
}

/** A request failed. A write throws one of the subclasses. */
export class SkeinError extends Error {
  override name = "SkeinError";
  /** The last attempt's HTTP status, if it got a response. */
  readonly status: number | undefined;
  /** The Skein-Reason header, such as "throttled". */
  readonly reason: string;
  /** Whether the same request may succeed later. */
  readonly transient: boolean;

  constructor(message: string, { status, reason = "", transient = false, cause }: Failure = {}) {
    super(message, cause === undefined ? undefined : { cause });
    this.status = status;
    this.reason = reason;
    this.transient = transient;
  }
}

export function hasStatus(error: unknown, ...statuses: number[]): error is SkeinError & { status: number } {
  return error instanceof SkeinError && statuses.some((status) => status === error.status);
}

/** No attempt of the write had an effect. */
export class NotWritten extends SkeinError {
  override name = "NotWritten";
}

/** The job was delivered again, dead-lettered or canceled, or the partition was lost, so the request had no effect. */
export class LeaseLost extends NotWritten {
  override name = "LeaseLost";
}

/** The id names no job of the queue. */
export class UnknownJob extends NotWritten {
  override name = "UnknownJob";
}

/** The job cannot be canceled or retried, because a worker has it. */
export class JobRunning extends NotWritten {
  override name = "JobRunning";
}

/** It is too late to cancel the job. */
export class JobFinished extends NotWritten {
  override name = "JobFinished";
}

/** No schedule has the name. */
export class UnknownSchedule extends NotWritten {
  override name = "UnknownSchedule";
}

export const ERRORS_BY_REASON = new Map<string | undefined, typeof NotWritten>([
  ["lease-lost", LeaseLost],
  ["poll-lost", LeaseLost],
  ["unknown-job", UnknownJob],
  ["job-running", JobRunning],
  ["job-finished", JobFinished],
  ["unknown-schedule", UnknownSchedule],
]);

/** The write may have taken effect, or may still do so. */
export class OutcomeUnknown extends SkeinError {
  override name = "OutcomeUnknown";
  /** Repeat a produce or a transaction with this key to store its records once. */
  idempotencyKey: string | undefined;
}

/** Thrown by a handler to dead-letter its job or record at once. The message is the reason. */
export class DeadLetter extends Error {
  override name = "DeadLetter";
}

/** Thrown by a consumer's handler to pass over its record. The message is logged. */
export class Skip extends Error {
  override name = "Skip";
}

/** Thrown by a handler to choose the delay before the next attempt at its job or record. */
export class RetryLater extends Error {
  override name = "RetryLater";
  readonly delayMs: number;

  constructor(delayMs: number, reason = "") {
    super(reason);
    formatMs("delayMs", delayMs); // fails in the handler, where the mistake is
    if (delayMs > MAX_DELAY_DAYS * 24 * 3600_000) {
      throw new RangeError(`delayMs must be at most ${MAX_DELAY_DAYS} days, not ${delayMs} ms`);
    }
    this.delayMs = delayMs;
  }
}

/** Like RetryLater, but this delivery does not count toward the queue's limit. */
export class Postpone extends RetryLater {
  override name = "Postpone";
}

/** Like Postpone, and this worker takes no job until the delay has passed, as after a 429. */
export class BackOff extends Postpone {
  override name = "BackOff";
}

/** Returns the reason for a nack: whatever was thrown, and its causes. */
export function describe(thrown: unknown, causes = MAX_CAUSES): string {
  try {
    if (typeof thrown !== "object" || thrown === null) return String(thrown);
    if (!("stack" in thrown && "name" in thrown)) return stringifyJSON(thrown); // instanceof fails across realms
    const { cause, errors } = thrown as { cause?: unknown; errors?: unknown[] };
    const inner = cause ?? errors?.[0];
    const text = Error.prototype.toString.call(thrown);
    return inner === undefined || causes === 0 ? text : `${text}; caused by ${describe(inner, causes - 1)}`;
  } catch {
    return "the handler threw a value that cannot be converted to text";
  }
}
