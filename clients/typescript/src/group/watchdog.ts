// Notices the records that hold up their partitions, for the log and for the broker.

import { formatSeconds } from "../options.js";
import { truncateReason } from "../queue.js";
import type { Partition } from "./buffer.js";
import { type HandlerCall, nameOf } from "./call.js";
import { positionOf } from "./commit.js";
import type { Blocked, Member } from "./member.js";
import { type Retries, timeoutError } from "./retries.js";
import type { Settings } from "./settings.js";

export const TICK_MS = 100;
/** A call is logged after this time, and again whenever its time has doubled. */
const LOG_AFTER_MS = 30_000;
const REPORT_AFTER_MS = 10_000;
const MAX_REPORTED = 32;

export class Watchdog {
  readonly #settings: Settings;
  readonly #member: Member;
  readonly #retries: Retries;
  #tickedAt = performance.now();
  /** The first call that has ended since the event loop was blocked for most of the session timeout. */
  #blocker: HandlerCall | undefined;
  /** The call that has failed if the session turns out to have expired during its block. */
  #suspect: { call: HandlerCall; blockedMs: number; endedAt: number } | undefined;

  constructor(settings: Settings, member: Member, retries: Retries) {
    this.#settings = settings;
    this.#member = member;
    this.#retries = retries;
  }

  onCallEnded(call: HandlerCall, now: number): void {
    if (this.#isLongBlock(now - Math.max(this.#tickedAt, call.startedAt))) this.#blocker ??= call;
  }

  /** Must be called at least every TICK_MS, with the running calls. Returns those that have timed out. */
  tick(now: number, calls: HandlerCall[]): HandlerCall[] {
    const blockedMs = now - this.#tickedAt - TICK_MS;
    this.#tickedAt = now;
    if (blockedMs > TICK_MS) this.#afterBlock(now, blockedMs, calls);
    this.#blocker = undefined;
    for (const call of calls) this.#logIfSlow(call, now - call.startedAt);
    return calls.filter((call) => now - call.startedAt - call.excusedMs >= this.#settings.handlerTimeoutMs);
  }

  /** Counts the call that let the session expire as failed. Otherwise its record would repeat that without end. */
  onSessionEnded(): void {
    const suspect = this.#suspect;
    this.#suspect = undefined;
    if (!suspect || suspect.call.remaining === 0) return;
    // A later confirmation shows that the session had survived the block.
    if (this.#member.confirmedUntil > suspect.endedAt + this.#settings.sessionTimeoutMs) return;
    const reason = `the handler blocked the process for ${formatSeconds(suspect.blockedMs)}, so the session expired`;
    const retry = this.#retries.fail(suspect.call, timeoutError(reason));
    retry.awaitsRedelivery = true;
    // The whole process may have been suspended, which is no fault of the record.
    if (suspect.call.attempts === 1) retry.verdict = undefined;
  }

  /** Returns the records that are failing or slow, the longest blocked first. */
  blocked(now: number, partitions: Iterable<Partition>, calls: HandlerCall[]): Blocked[] {
    const byPartition = new Map<string, Blocked>();
    for (const call of calls) {
      const elapsedMs = Math.round(now - call.startedAt);
      if (elapsedMs < REPORT_AFTER_MS) continue;
      const { attempts, offset, partition } = call;
      const records = Math.max(call.remaining, 1);
      byPartition.set(partition.name, { ...positionOf(partition, offset), records, attempts, elapsedMs });
    }
    const running = new Map(calls.map((call) => [call.partition, call.attempts]));
    for (const partition of partitions) {
      const retry = this.#retries.of(partition);
      if (!retry?.last) continue;
      byPartition.set(partition.name, {
        ...positionOf(partition, retry.offset),
        records: retry.records,
        attempts: running.get(partition) ?? retry.last.attempts,
        elapsedMs: Math.round(now - (retry.since ?? now)),
        error: truncateReason(retry.last.reason),
        location: retry.last.location,
      });
    }
    return [...byPartition.values()].sort((a, b) => b.elapsedMs - a.elapsedMs).slice(0, MAX_REPORTED);
  }

  #isLongBlock(blockedMs: number): boolean {
    return blockedMs > this.#settings.sessionTimeoutMs * 0.75;
  }

  #afterBlock(now: number, blockedMs: number, calls: HandlerCall[]): void {
    // It is unknown which handlers blocked the event loop, so each is charged an equal share.
    for (const call of calls) call.excusedMs += blockedMs - blockedMs / calls.length;
    if (!this.#isLongBlock(blockedMs)) return;

    const culprits = this.#blocker ? [this.#blocker] : calls;
    const names = culprits.slice(0, MAX_REPORTED).map((call) => nameOf(call.partition, call.offset));
    const during = names.length > 0 ? ` during ${names.join(", ")}` : "";
    const hadHeartbeats = this.#member.outlastsBlock(blockedMs);
    const effect = hadHeartbeats ? "all partitions waited" : "no heartbeat could be sent";
    this.#member.warn(
      `the event loop was blocked for ${formatSeconds(blockedMs)}${during}, so ${effect}; ` +
        "move long computations to a worker thread",
    );
    const [call] = culprits;
    if (call && culprits.length === 1 && !hadHeartbeats) this.#suspect = { call, blockedMs, endedAt: now };
  }

  #logIfSlow(call: HandlerCall, elapsedMs: number): void {
    if (elapsedMs < Math.max(LOG_AFTER_MS, 2 * call.loggedMs)) return;
    call.loggedMs = elapsedMs;
    const batch = call.records.length > 1 ? ` in a batch of ${call.records.length}` : "";
    const name = nameOf(call.partition, call.offset);
    this.#member.warn(`${name} has been running for ${Math.floor(elapsedMs / 1000)}s${batch}; its partition waits`);
  }
}
