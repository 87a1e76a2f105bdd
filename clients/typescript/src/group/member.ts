// The requests of a group's member. Each makes one attempt, because their callers are loops.

import { type Call, type Cluster, targetOf } from "../cluster.js";
import { hasStatus, SkeinError } from "../errors.js";
import { ATTEMPT_TIMEOUT_MS, type HttpResponse } from "../http.js";
import { parseEmbedding, parseJSON, randomId, stringifyJSON } from "../json.js";
import { host } from "../node.js";
import { formatMs, formatSeconds } from "../options.js";
import { truncateReason } from "../queue.js";
import { encodingQuery, fromDecoded, type Position } from "../records.js";
import { Standby } from "../standby.js";
import type { Polled, PollPlan, WireBatch } from "./buffer.js";
import { assignmentCall, TimedStart } from "./offsets.js";
import type { Settings } from "./settings.js";

/** Proxies limit the length of a URL. */
const MAX_PAUSE_IN_URL = 4000;
const MAX_HOST_IN_ID = 64;
const ACCEPT_RECORDS = { Accept: "application/vnd.skein.records+json" };
/** The broker shares a response among partitions. A share must also fill a batch, or a backlog would take more calls. */
const MIN_TURN_RECORDS = 16;

export interface PollResult {
  /** Changes when the group's partitions are reassigned. */
  assignment: string | undefined;
  polled?: Polled;
}

/** A record that the member fails on, or whose call is slow, as a heartbeat reports it. */
export interface Blocked extends Position {
  records: number;
  attempts: number;
  elapsedMs: number;
  error?: string;
  location?: string;
}

/** Why a record is dead-lettered. */
export interface Cause {
  reason: string;
  attempts: number;
  location?: string;
}

export type PartialCommit = { positions: Position[]; records: Position[] } | { release: Position[] };

/** The id starts with the host, so that an operator can find the member's process. */
function newMemberId(worker: string | undefined): string {
  if (!worker) return randomId();
  const name = decodeURIComponent(worker).replace(/[^\w.:-]/g, "_");
  return `${name.slice(0, MAX_HOST_IN_ID)}-${randomId().replaceAll("-", "").slice(-16)}`;
}

/** Formats an element of Skein-Skipped, which is TOPIC/PARTITION:FROM-TO without TO. */
function describeSkipped(range: string): string {
  const [, partition, from, to] = /^\s*(.+):(\d+)-(\d+)$/.exec(range) ?? [];
  const offsets = to === undefined ? `skipped ${range}` : `${partition}: skipped offsets ${from} to ${BigInt(to) - 1n}`;
  return `${offsets}, which retention deleted before they were consumed`;
}

function parsePoll({ status, headers, text }: HttpResponse, decode: boolean): PollResult {
  const assignment = headers["skein-assignment"];
  if (status === 204) return { assignment };
  const id = headers["skein-poll-id"];
  // parseJSON would always take its slow path, because each batch has a long token.
  let batches = (decode ? parseEmbedding(text) : JSON.parse(text)) as WireBatch[];
  const exact = batches.every(({ records }) => Number.isSafeInteger(records.at(-1)?.offset));
  if (!decode && !exact) batches = parseJSON(text) as WireBatch[];
  for (const batch of decode ? batches : []) batch.records = batch.records.map(fromDecoded);
  if (!id) throw new Error("it has no poll id");
  return { assignment, polled: { id, batches, size: text.length } };
}

export class Member {
  readonly id: string;
  registered = false;
  /** The group may have removed the member after this time, for example while its process was frozen. */
  confirmedUntil = 0;
  readonly #cluster: Cluster;
  readonly #settings: Settings;
  /** The seeks that are still to be made, one for each topic. */
  readonly #timedStarts = new Set<TimedStart>();
  #standby: Standby | undefined;
  #authorization: string | undefined;
  #loggedAssignment: string | undefined;
  /** When the current series of failed requests began. */
  #failingSince: number | undefined;

  constructor(cluster: Cluster, settings: Settings) {
    this.id = newMemberId(cluster.workerHeader);
    this.#cluster = cluster;
    this.#settings = settings;
    const { from, group, topics } = settings;
    if (typeof from === "string") return;
    for (const topic of topics) this.#timedStarts.add(new TimedStart((call) => this.#send(call), group, topic, from));
  }

  warn(text: string, cause?: unknown): void {
    this.#cluster.warn(`group ${this.#settings.group}: ${text}`, cause);
  }

  info(text: string): void {
    this.#cluster.info?.(`group ${this.#settings.group}: ${text}`);
  }

  /** Reports whether the standby thread has kept the member in the group while the event loop was blocked. */
  outlastsBlock(blockedMs: number): boolean {
    return this.#standby?.available === true && blockedMs < this.#settings.handlerTimeoutMs;
  }

  /** Logs the first of a series of failures that may pass, and throws any other. */
  tolerate(error: unknown): void {
    if (!(error instanceof SkeinError && error.transient)) throw error;
    if (this.#failingSince !== undefined) return;
    this.warn(`retrying: ${error.message}`);
    this.#failingSince = performance.now();
  }

  #onRecovery(): void {
    if (this.#failingSince === undefined) return;
    this.info(`recovered after ${formatSeconds(performance.now() - this.#failingSince)}`);
    this.#failingSince = undefined;
  }

  async register(): Promise<void> {
    const { group, topics, sessionTimeoutMs } = this.#settings;
    const start = this.#settings.from;
    for (const timedStart of this.#timedStarts) {
      await timedStart.apply();
      this.#timedStarts.delete(timedStart);
    }
    // After a start at a time, "earliest" applies only to partitions that are added later.
    const from = typeof start === "string" ? start : "earliest";
    const idleTimeout = formatMs("sessionTimeoutMs", sessionTimeoutMs);
    const query = { group, topic: topics, from, idleTimeout };
    await this.#post("register", { query, parse: () => {} });
    this.registered = true;
    // A thread cannot call a custom fetch.
    if (!this.#cluster.hasOwnFetch) this.#standby ??= new Standby((failure) => this.#onStandbyFailure(failure));
  }

  /** A poll whose plan names no response releases all records that the member holds. */
  async poll(
    { ahead, pause, maxBytes, maxRecords }: PollPlan,
    waitMs: number,
    signal: AbortSignal,
  ): Promise<PollResult> {
    const wait = formatMs("waitMs", waitMs);
    const { decode } = this.#settings;
    const minTurn = String(Math.max(this.#settings.maxRecords, MIN_TURN_RECORDS));
    const paused = pause.join() || undefined;
    const fitsURL = (paused?.length ?? 0) <= MAX_PAUSE_IN_URL;
    const result = await this.#confirm("poll", {
      query: {
        ack: "none",
        ahead: ahead.join() || undefined,
        pause: fitsURL ? paused : undefined,
        ...encodingQuery(decode),
        maxBytes,
        maxRecords,
        wait,
      },
      // In a browser, the other header would need the approval of a preflight.
      headers: host.process?.pid ? { ...ACCEPT_RECORDS, "Poll-Min-Turn": minTurn } : ACCEPT_RECORDS,
      body: fitsURL ? undefined : JSON.stringify({ pause: paused }),
      waitMs,
      signal,
      parse: (_, response) => {
        const damaged = response.headers["skein-damaged"];
        if (damaged) this.warn(`skipped damaged offsets: ${damaged}`);
        for (const range of response.headers["skein-skipped"]?.split(",") ?? []) this.warn(describeSkipped(range));
        return parsePoll(response, decode);
      },
    });
    this.#onRecovery();
    return result;
  }

  /** Returns the assignment. blocked replaces the member's last report. */
  heartbeat(blocked: Blocked[] | undefined, signal: AbortSignal): Promise<string | undefined> {
    return this.#confirm("heartbeat", {
      body: blocked && stringifyJSON({ blocked }),
      namesWorker: blocked !== undefined,
      signal,
      parse: (_, { headers }) => headers["skein-assignment"],
    });
  }

  /** Logs the member's partitions. Polls name only a hash of them, so this takes a request. */
  async logAssignment(signal: AbortSignal): Promise<void> {
    if (!this.#cluster.info) return;
    const text = await this.#send(assignmentCall(this.#settings.group, this.id, signal)).catch(
      (error: unknown) => `the assignment has changed, and cannot be read: ${String(error)}`,
    );
    if (signal.aborted || text === this.#loggedAssignment) return;
    this.#loggedAssignment = text;
    this.info(text);
  }

  /** Commits the responses up to ack, or a part of them. Returns false if the member no longer holds it all. */
  async commit(ack: string, part?: PartialCommit): Promise<boolean> {
    const body = part && stringifyJSON(part);
    try {
      return await this.#post("commit", { query: { ack }, body, parse: (_, { headers }) => !headers["skein-refused"] });
    } catch (error) {
      if (hasStatus(error, 400, 409)) return false;
      throw error;
    }
  }

  /** Reports whether the broker has taken back a partition's records in a response. */
  async isRevoked(ack: string, partition: string): Promise<boolean> {
    try {
      const refused = await this.#post("commit", {
        query: { ack },
        body: JSON.stringify({ check: true }),
        parse: (_, { headers }) => headers["skein-refused"]?.split(",") ?? [],
      });
      return refused.some((name) => name.trim() === partition);
    } catch (error) {
      if (hasStatus(error, 400, 409)) return true;
      throw error;
    }
  }

  deadLetter(ack: string, record: Position, { reason, attempts, location }: Cause): Promise<void> {
    const headers: Record<string, string> = { "Nack-Attempts": String(attempts) };
    if (location) headers["Nack-Location"] = encodeURIComponent(location.toWellFormed()); // it may be truncated
    const body = stringifyJSON({ ack, records: [record], reason: truncateReason(reason), dead: true });
    return this.#post("nack", { body, headers, namesWorker: true, parse: () => {} });
  }

  async leave(): Promise<void> {
    this.#standby?.close();
    if (!this.registered) return;
    try {
      await this.#post("goodbye", { parse: () => {} });
    } catch (error) {
      if (!hasStatus(error, 409)) this.warn(`the partitions wait for the session timeout: ${String(error)}`);
    }
  }

  /** Sends a request that only a member may send, and that keeps it in the group. */
  async #confirm<R>(route: string, call: Omit<Call<R>, "method" | "path">): Promise<R> {
    const sentAt = performance.now();
    const { handlerTimeoutMs, sessionTimeoutMs } = this.#settings;
    const result = await this.#post(route, call);
    this.confirmedUntil = Math.max(this.confirmedUntil, sentAt + sessionTimeoutMs);
    this.#standby?.set({
      from: Date.now() + sessionTimeoutMs / 4,
      until: Math.min(Date.now() + handlerTimeoutMs, Number.MAX_SAFE_INTEGER), // JSON has no Infinity
      urls: this.#cluster.urls(targetOf({ path: "/consumer/heartbeat", query: { consumerId: this.id } })),
      authorization: this.#authorization,
      intervalMs: sessionTimeoutMs / 4,
    });
    return result;
  }

  #onStandbyFailure(failure: string): void {
    this.#cluster.warnOnce(`group ${this.#settings.group}: the standby thread cannot send heartbeats: ${failure}`);
  }

  #post<R>(route: string, call: Omit<Call<R>, "method" | "path">): Promise<R> {
    const query = { consumerId: this.id, ...call.query };
    return this.#send({ ...call, method: "POST", path: `/consumer/${route}`, query, unparsed: true });
  }

  #send<R>(call: Call<R>): Promise<R> {
    call.singleAttemptMs = ATTEMPT_TIMEOUT_MS + (call.waitMs ?? 0);
    call.outlastsProxy = true;
    call.inLoop = true;
    call.onAuthorized = (header) => (this.#authorization = header);
    return this.#cluster.run(call);
  }
}
