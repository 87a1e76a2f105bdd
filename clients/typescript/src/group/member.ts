// The requests of a group's member. Each makes one attempt, because their callers are loops.

import { type Call, type Cluster, targetOf } from "../cluster.js";
import { SkeinError } from "../errors.js";
import { ATTEMPT_TIMEOUT_MS, type HttpResponse } from "../http.js";
import { parseJSON, randomId, stringifyJSON } from "../json.js";
import { formatMs } from "../options.js";
import { truncateReason } from "../queue.js";
import type { Position } from "../records.js";
import { Standby } from "../standby.js";
import type { Polled, PollPlan, WireBatch } from "./buffer.js";
import type { Settings } from "./settings.js";

/** Proxies limit the length of a URL. */
const MAX_PAUSE_LENGTH = 4000;
const MAX_PAUSED = 500;

export interface PollResult {
  /** Changes when the group's partitions are reassigned. */
  assignment: string | undefined;
  polled?: Polled;
}

export type PartialCommit = { positions: Position[]; records: Position[] } | { release: Position[] };

export function hasStatus(error: unknown, ...statuses: number[]): boolean {
  return error instanceof SkeinError && statuses.includes(error.status ?? 0);
}

function pauseParameter(names: string[]): string | undefined {
  const text = names.slice(0, MAX_PAUSED).join();
  if (text.length <= MAX_PAUSE_LENGTH) return text || undefined;
  return text.slice(0, text.lastIndexOf(",", MAX_PAUSE_LENGTH));
}

function parsePoll({ status, headers, text }: HttpResponse): PollResult {
  const assignment = headers["skein-assignment"];
  if (status === 204) return { assignment };
  const id = headers["skein-poll-id"];
  // parseJSON would always take its slow path, because each batch has a long token.
  let batches = JSON.parse(text) as WireBatch[];
  const exact = batches.every(({ records }) => Number.isSafeInteger(records.at(-1)?.offset));
  if (!exact) batches = parseJSON(text) as WireBatch[];
  if (!id) throw new Error("it has no poll id");
  return { assignment, polled: { id, batches, size: text.length } };
}

export class Member {
  readonly id = randomId();
  registered = false;
  /** The group may have removed the member after this time, for example while its process was frozen. */
  confirmedUntil = 0;
  readonly #cluster: Cluster;
  readonly #settings: Settings;
  #standby: Standby | undefined;
  #authorization: string | undefined;
  #failing = false;

  constructor(cluster: Cluster, settings: Settings) {
    this.#cluster = cluster;
    this.#settings = settings;
  }

  warn(text: string, cause?: unknown): void {
    this.#cluster.warn(`group ${this.#settings.group}: ${text}`, cause);
  }

  /** Logs the first of a series of failures that may pass, and throws any other. */
  tolerate(error: unknown): void {
    if (!(error instanceof SkeinError && error.transient)) throw error;
    if (!this.#failing) this.warn(`retrying: ${error.message}`);
    this.#failing = true;
  }

  async register(): Promise<void> {
    const { group, topics, from, sessionTimeoutMs } = this.#settings;
    const idleTimeout = formatMs("sessionTimeoutMs", sessionTimeoutMs);
    const query = { group, topic: topics, from, ackMode: "explicit", idleTimeout };
    await this.#post("register", { query, parse: () => {} });
    this.registered = true;
    // A thread cannot call a custom fetch.
    if (!this.#cluster.hasOwnFetch) this.#standby ??= new Standby((failure) => this.#onStandbyFailure(failure));
  }

  /** A poll whose plan names no response releases all records that the member holds. */
  async poll({ ahead, pause, maxBytes }: PollPlan, waitMs: number, signal: AbortSignal): Promise<PollResult> {
    const wait = formatMs("waitMs", waitMs);
    const result = await this.#confirm("poll", {
      query: {
        ack: "none",
        ahead: ahead.join() || undefined,
        pause: pauseParameter(pause),
        raw: "true",
        maxBytes,
        wait,
      },
      headers: { Accept: "application/vnd.skein.records+json" },
      waitMs,
      signal,
      parse: (_, response) => {
        const damaged = response.headers["skein-damaged"];
        if (damaged) this.warn(`skipped damaged offsets: ${damaged}`);
        return parsePoll(response);
      },
    });
    this.#failing = false;
    return result;
  }

  /** Returns the assignment. */
  heartbeat(signal: AbortSignal): Promise<string | undefined> {
    return this.#confirm("heartbeat", { signal, parse: (_, { headers }) => headers["skein-assignment"] });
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

  deadLetter(ack: string, record: Position, reason: string): Promise<void> {
    const body = stringifyJSON({ ack, records: [record], reason: truncateReason(reason), dead: true });
    return this.#post("nack", { body, parse: () => {} });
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
    const { sessionTimeoutMs } = this.#settings;
    const result = await this.#post(route, call);
    this.confirmedUntil = Math.max(this.confirmedUntil, sentAt + sessionTimeoutMs);
    this.#standby?.set({
      from: Date.now() + sessionTimeoutMs / 4,
      until: Number.MAX_SAFE_INTEGER,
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
    call.outlastsToken = true;
    call.onAuthorized = (header) => (this.#authorization = header);
    return this.#cluster.run(call);
  }
}
