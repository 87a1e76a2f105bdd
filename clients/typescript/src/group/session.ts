// The main loop of a group's member.
//
// 1. One poll at a time fills the buffer. It names the responses that the member still holds, so that the
//    brokers continue after them.
// 2. Partitions with records take turns in the consumer's slots.
// 3. A timer commits finished records, sends heartbeats, and watches the running calls.
//
// There is one recovery for a rebalance, a seek, a failover and a failed transaction: a reset. The member
// gives back all its unfinished records, and the brokers deliver again those that it still owns. So it
// need not know its assignment.
//
// 1. It starts no more records, and waits briefly for the running calls.
// 2. If a call takes longer, its partition stays open at its leader. The member commits and releases that
//    leader's other partitions by name.
// 3. It commits at all other leaders, and forgets them. The next poll then releases their records.
// 4. It continues. When a slow call ends, its partition is committed and released in turn.
//
// A release never overlaps a poll, whose response could otherwise have records that the release has voided.

import { sleep } from "../cluster.js";
import { hasStatus } from "../errors.js";
import { LONG_POLL_MS } from "../http.js";
import type { Lifetime } from "../lifetime.js";
import { RETRY_PAUSE_MS } from "../source.js";
import { type Leader, type Partition, type PollPlan, RecordBuffer } from "./buffer.js";
import { checkRedeliveries, commit, release } from "./commit.js";
import type { Member } from "./member.js";
import { Slots, type SlotsOwner } from "./slots.js";
import type { Context } from "./turn.js";
import { TICK_MS } from "./watchdog.js";

const HEARTBEAT_MS = 1000;
/** How long a reset waits for running calls before it continues around them. */
const RESET_GRACE_MS = 500;
/** How long the last commit is retried, unless the consumer is stopping. All partitions wait for it. */
const LAST_COMMIT_MS = 2000;
/** How often a member with enough work polls for the partitions that have none. */
const PROBE_MS = 500;
/** For this long after a release, a long poll could resume one that a broker began before it. */
const SHORT_POLLS_MS = 1000;

/** A broker refuses a release if it does not have the response open. */
type CommitOutcome = "done" | "refused" | "failed";

export class Session<T> implements SlotsOwner {
  readonly #context: Context<T>;
  readonly #member: Member;
  readonly #lifetime: Lifetime;
  readonly #buffer: RecordBuffer;
  readonly #slots: Slots<T>;
  /** Aborts the poll when a reset is due and no call runs. */
  #polling = new AbortController();
  /** Aborts the requests about the assignment after a reset. */
  #assigned = new AbortController();
  #resetting = true;
  #assignment: string | undefined;
  #failure: { error: unknown } | undefined;
  #heartbeatAt = performance.now() + HEARTBEAT_MS;
  /** The broker may have a report of blocked records. */
  #reported = false;
  #probeAt = 0;
  #longPollsFrom = 0;
  #wake = (): void => {};

  constructor(context: Context<T>) {
    this.#context = context;
    this.#member = context.member;
    this.#lifetime = context.lifetime;
    this.#buffer = new RecordBuffer(context.settings.maxRecords);
    this.#slots = new Slots(context, this, this.#buffer);
  }

  async run(): Promise<void> {
    const timer = setInterval(() => this.#tick(), TICK_MS);
    try {
      while (!this.#lifetime.stopping) {
        const notBefore = performance.now() + RETRY_PAUSE_MS;
        await this.#serve();
        if (!this.#lifetime.stopping) await this.#reset();
        if (!this.#lifetime.stopping) await sleep(Math.max(notBefore - performance.now(), 0));
      }
      await this.#reset();
    } finally {
      clearInterval(timer);
      await this.#member.leave();
    }
    if (this.#failure) throw this.#failure.error;
  }

  isActive(now: number): boolean {
    return !this.#resetting && !this.#lifetime.stopping && now < this.#member.confirmedUntil;
  }

  mayStart(partition: Partition, now: number): boolean {
    return this.isActive(now) && !partition.revoked && !this.#buffer.leaving.has(partition);
  }

  requestReset(): void {
    this.#resetting = true;
    // The partitions of an aborted response are unknown, so they could not be released by name.
    if (this.#slots.isIdle) this.#polling.abort();
    this.#wake();
  }

  giveBack(partition: Partition): void {
    this.#buffer.leaving.add(partition);
  }

  onTurnEnded(partition: Partition, freed: boolean): void {
    if (this.#resetting) this.requestReset();
    else if (freed || this.#buffer.leaving.has(partition)) this.#wake();
  }

  fail(error: unknown): void {
    this.#failure ??= { error };
    this.#lifetime.stop();
    this.requestReset();
  }

  #onRequestError(error: unknown): void {
    if (!hasStatus(error, 409)) return this.#tolerate(error);
    if (this.#member.registered) this.#member.warn("the membership has ended; joining again");
    this.#member.registered = false;
    this.#watch(performance.now()); // after a block of the event loop, a response can precede the timer
    this.#context.watchdog.onSessionEnded();
    this.#slots.revokeAll();
    this.requestReset();
  }

  #tolerate(error: unknown): void {
    try {
      this.#member.tolerate(error);
    } catch {
      this.fail(error);
    }
  }

  /** Resolves at the next tick, or earlier if the buffer shrinks or a reset can proceed. */
  #nextChange(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  #tick(): void {
    const now = performance.now();
    this.#lifetime.checkHung(now);
    const maySettle = this.#slots.isIdle && this.#leaders.some((leader) => leader.isUnsettled);
    if (maySettle || this.#lifetime.stopping) this.requestReset();
    if (this.#lifetime.isOverdue(now)) this.#slots.abandonAll();
    this.#watch(now);
    const heartbeatIsDue = now >= this.#heartbeatAt;
    if (heartbeatIsDue && this.#member.registered) void this.#heartbeat(now);
    const active = !this.#resetting || !this.#slots.isIdle;
    for (const leader of active ? this.#buffer.leaders.values() : []) {
      if (leader.advanced || heartbeatIsDue) leader.committing ??= this.#startCommit(leader, false);
    }
    this.#slots.dispatch();
    this.#wake();
  }

  #watch(now: number): void {
    for (const call of this.#context.watchdog.tick(now, this.#slots.calls)) this.#slots.timeOut(call);
  }

  // Polling

  /** Joins the group if necessary, and polls until a reset is due. */
  async #serve(): Promise<void> {
    if (!this.#member.registered) await this.#member.register().catch((error: unknown) => this.#tolerate(error));
    if (!this.#member.registered) return;
    this.#polling = new AbortController();
    this.#assignment = undefined;
    this.#probeAt = 0;
    this.#resetting = this.#lifetime.stopping;
    while (!this.#resetting) await this.#fill();
  }

  async #fill(): Promise<void> {
    if (this.#buffer.leaving.size > 0) {
      const outcomes = await Promise.all(this.#leaders.map((leader) => this.#releaseIdle(leader)));
      if (outcomes.some((outcome) => outcome !== "done")) this.requestReset();
      if (this.#resetting) return;
    }
    const plan = this.#buffer.planPoll(this.#slots.gathering(performance.now()));
    if (!plan || this.#isPremature(plan)) return this.#nextChange();
    try {
      await this.#poll(plan);
    } catch (error) {
      if (!this.#resetting) this.#onRequestError(error);
      await sleep(RETRY_PAUSE_MS, this.#polling.signal);
    }
  }

  #isPremature({ probe }: PollPlan): boolean {
    return probe && this.#slots.isFull && performance.now() < this.#probeAt;
  }

  async #poll(plan: PollPlan): Promise<void> {
    // A paused partition may need more records at any moment.
    const mayWait = plan.pause.length === 0 && performance.now() >= this.#longPollsFrom;
    const changed = this.#nextChange();
    const { assignment, polled } = await this.#member.poll(plan, mayWait ? LONG_POLL_MS : 0, this.#polling.signal);
    if (this.#assignment === undefined) void this.#member.logAssignment(this.#assigned.signal);
    this.#assignment ??= assignment;
    if (assignment !== this.#assignment) this.requestReset();
    // Partitions that could not be paused would otherwise fill the buffer at once.
    if (!polled || plan.overflows) this.#probeAt = performance.now() + PROBE_MS;
    if (!polled) return changed;
    // During a reset too, so that its partitions can be released.
    const continues = this.#buffer.add(polled);
    if (continues) return this.#slots.dispatch();
    this.#slots.abortRevoked();
    this.requestReset();
  }

  // Membership

  async #heartbeat(now: number): Promise<void> {
    const expected = this.#assignment;
    const { signal } = this.#assigned;
    this.#heartbeatAt = Infinity;
    const blocked = this.#context.watchdog.blocked(now, this.#buffer.pending, this.#slots.calls);
    this.#reported ||= blocked.length > 0;
    // During a reset the buffer lacks records that are still failing.
    const isIncomplete = this.#resetting && this.#slots.isIdle;
    const report = this.#reported && !isIncomplete ? blocked : undefined;
    try {
      const assignment = await this.#member.heartbeat(report, signal);
      if (report?.length === 0) this.#reported = false;
      const reassigned = expected !== undefined && assignment !== expected;
      if (reassigned) this.requestReset();
    } catch (error) {
      if (!signal.aborted) this.#onRequestError(error);
    }
    this.#heartbeatAt = now + HEARTBEAT_MS;
    this.#slots.dispatch();
  }

  // Resets

  get #leaders(): Leader[] {
    return [...this.#buffer.leaders.values()];
  }

  #heldAt(leader: Leader): Partition[] {
    return [...this.#buffer.leaving].filter((one) => one.leader === leader && this.#slots.holds(one));
  }

  /** Once the consumer is stopping, it also waits for all calls. */
  async #reset(): Promise<void> {
    this.#resetting = true;
    const began = performance.now();
    let releaseAt = began + RESET_GRACE_MS;
    for (const partition of this.#buffer.partitions.values()) this.#buffer.leaving.add(partition);
    while (!this.#slots.isIdle) {
      await this.#nextChange();
      if (this.#slots.isIdle || performance.now() < releaseAt) continue;
      const isClear = await this.#releaseAroundCalls(began);
      if (isClear && !this.#lifetime.stopping) break;
      releaseAt = performance.now() + RESET_GRACE_MS;
    }
    const unheld = this.#leaders.filter((leader) => !this.#hasHeld(leader));
    await Promise.all(unheld.map((leader) => this.#commitRest(leader)));
    for (const leader of unheld) this.#buffer.removeLeader(leader);
    this.#assignment = undefined;
    this.#assigned.abort();
    this.#assigned = new AbortController();
  }

  #hasHeld(leader: Leader): boolean {
    return this.#heldAt(leader).length > 0;
  }

  /** Reports whether the leaders with running calls have released their other partitions. */
  async #releaseAroundCalls(resetBegan: number): Promise<boolean> {
    const leaders = this.#leaders;
    const outcomes = await Promise.all(leaders.map((leader) => this.#releaseIdle(leader)));
    const isOverdue = performance.now() - resetBegan > this.#context.settings.sessionTimeoutMs;
    if (isOverdue && !this.#lifetime.stopping) {
      // The other partitions must not wait for a call whose leader is unreachable.
      const unreachable = leaders.filter((_, i) => outcomes[i] === "failed");
      for (const partition of unreachable.flatMap((leader) => this.#heldAt(leader))) partition.revoked = true;
      this.#slots.abortRevoked();
    }
    return leaders.every((leader, i) => outcomes[i] === "done" || !this.#hasHeld(leader));
  }

  // Committing

  /** Commits and releases a leader's leaving partitions, except those with a running call. */
  async #releaseIdle(leader: Leader): Promise<CommitOutcome> {
    if (this.#idleAt(leader).length === 0) return "done";
    while (leader.committing) await leader.committing;
    const committing = this.#startCommit(leader, true);
    leader.committing = committing;
    return committing;
  }

  #idleAt(leader: Leader): Partition[] {
    return [...this.#buffer.leaving].filter((one) => one.leader === leader && !this.#slots.holds(one));
  }

  /** The caller stores the result in leader.committing. */
  #startCommit(leader: Leader, releasing: boolean): Promise<CommitOutcome> {
    return this.#commit(leader, releasing).finally(() => (leader.committing = undefined));
  }

  async #commit(leader: Leader, releasing: boolean): Promise<CommitOutcome> {
    leader.advanced = false;
    // These get no further turn, so this commit is their last.
    const idle = releasing ? this.#idleAt(leader) : [];
    let outcome: CommitOutcome = "done";
    try {
      await commit(this.#member, leader);
      const pending = [...this.#buffer.pending].filter((partition) => partition.leader === leader);
      await checkRedeliveries(this.#member, pending);
      if (idle.length > 0) outcome = await this.#release(leader, idle);
    } catch (error) {
      outcome = "failed";
      leader.advanced = true;
      this.#onRequestError(error);
    }
    this.#slots.abortRevoked();
    if ([...this.#buffer.partitions.values()].some(({ revoked }) => revoked)) this.requestReset();
    return outcome;
  }

  async #release(leader: Leader, partitions: Partition[]): Promise<CommitOutcome> {
    const released = await release(this.#member, leader, partitions);
    if (!released) return "refused";
    this.#longPollsFrom = performance.now() + SHORT_POLLS_MS;
    for (const partition of partitions) this.#buffer.removeReleased(partition);
    return "done";
  }

  async #commitRest(leader: Leader): Promise<void> {
    const limitMs = this.#lifetime.stopping ? this.#context.settings.sessionTimeoutMs : LAST_COMMIT_MS;
    const deadline = performance.now() + limitMs;
    await leader.committing;
    while (leader.advanced) {
      leader.committing ??= this.#startCommit(leader, false);
      await leader.committing;
      if (!leader.advanced) return;
      if (performance.now() >= deadline) return this.#member.warn("finished records may be processed again");
      await sleep(RETRY_PAUSE_MS);
    }
  }
}
