// The choice of a broker, and retries.

import { Address } from "./address.js";
import { authorization, type Credentials, toByteString, TokenTimeout } from "./credentials.js";
import { describe, ERRORS_BY_REASON, type Failure, NotWritten, OutcomeUnknown, SkeinError } from "./errors.js";
import {
  attemptMs,
  BAD_CERTIFICATE,
  fetchIsCustomized,
  type HttpRequest,
  type HttpResponse,
  MAX_TIMEOUT_MS,
  MIN_ATTEMPT_MS,
  type Outcome,
  PROBLEM,
} from "./http.js";
import { parseEmbedding, parseJSON } from "./json.js";
import { builtin, host } from "./node.js";
import { checkFlag, checkOptions, trimKey } from "./options.js";
import { type Element, Lane, renew, type Write } from "./sharing.js";

export interface ClientOptions extends Credentials {
  /** How long a request is retried, up to 5 minutes. The default is 30 seconds. */
  timeoutMs?: number;
  /** Makes all requests instead of node:http. The client then cannot replace a dead connection. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
  /**
   * Whether concurrent produce calls share requests. The default is true, unless the client or the program has
   * its own fetch or dispatcher, which may depend on the context of each call.
   */
  shareRequests?: boolean;
  /** Gets the broker's warnings, failed jobs and outages. The default is console.warn. */
  warn?: (message: string, cause?: unknown) => void;
  /** Gets a consumer's assignments, and the recoveries that follow its warnings. By default they are not logged. */
  info?: (message: string) => void;
  /** The name of this client's workers and group members. In Node, the default is HOSTNAME:PID. */
  workerName?: string;
}

/** A request that is safe to repeat, unless once is set. */
export interface Call<T> {
  method: string;
  path: string;
  /** Converts a successful response. An exception means that it is not a broker's. */
  parse: (body: never, response: HttpResponse) => T;
  query?: Record<string, string | number | bigint | string[] | undefined>;
  headers?: Record<string, string>;
  body?: string;
  idempotencyKey?: string;
  /** How long the broker may hold the request. */
  waitMs?: number;
  /** How much longer an attempt may take. Unlike waitMs, it does not prolong retries. */
  workMs?: number;
  /** Whether the call ends at an attempt whose outcome is unknown. */
  once?: boolean;
  namesWorker?: boolean;
  /** If set, the timeout of the only attempt. The worker's loops retry by themselves. */
  singleAttemptMs?: number;
  /** Whether any response that is not a broker's is transient, once a broker was reached. */
  outlastsProxy?: boolean;
  /**
   * Whether it belongs to a loop that outlasts outages. A failure of the token function is then transient, and so
   * is a certificate error once a broker was reached.
   */
  inLoop?: boolean;
  /** Gets every response, also an error. */
  onResponse?: (response: HttpResponse, broker: string) => void;
  /** Gets the Authorization header of each attempt. */
  onAuthorized?: (header: string) => void;
  /** Gets the result of each attempt that was given up before its timeout, if it succeeds after all. */
  onLate?(result: Promise<T | undefined>): void;
  /** For a produce, the route of the requests that calls share. */
  sharedPath?: string;
  /** Its form in such a request. */
  element?: Element;
  /** It is stored after the earlier calls that have one of these keys. */
  orderKeys?: string[];
  /** The response embeds keys and values, as one to decode=true does. parse gets their JSON text. */
  embeds?: boolean;
  /** Leaves the text of a successful response to parse. */
  unparsed?: boolean;
  /** Leaves the body of a successful response to parse. */
  streaming?: boolean;
  /** Only for reads: an aborted write would have an unknown outcome. */
  signal?: AbortSignal;
}

const MAX_WARNINGS = 100;
const MAX_WORKER_NAME_BYTES = 128;

/** Resolves after ms, or as soon as signal is aborted. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", wake);
  });
}

function parseURL(text: string): string {
  if (!/^https?:\/\/[^/@?#\s]+(\/[^?#]*)?$/i.test(text.trim())) {
    throw new TypeError("a URL must have the form http://127.0.0.1:9250, without credentials");
  }
  return new URL(text).href.replace(/\/+$/, "").replace(/\/v1$/, "");
}

/** Returns the header that names a worker. A browser has no default, and the header would cost it a preflight. */
function workerHeader(name: string | undefined): string | undefined {
  if (name === undefined) {
    const os = builtin("os");
    return os && encodeURIComponent(`${os.hostname()}:${host.process?.pid}`);
  }
  const bytes = typeof name === "string" ? new TextEncoder().encode(name).length : 0;
  if (bytes === 0 || bytes > MAX_WORKER_NAME_BYTES) {
    throw new TypeError(`workerName must be a string of 1 to ${MAX_WORKER_NAME_BYTES} bytes`);
  }
  return encodeURIComponent(name);
}

export function targetOf({ path, query }: Pick<Call<unknown>, "path" | "query">): string {
  let target = path;
  for (const name in query) {
    const value = query[name];
    if (value === undefined || value === null) continue;
    for (const one of Array.isArray(value) ? value : [value]) {
      target += `${target === path ? "?" : "&"}${name}=${encodeURIComponent(String(one))}`;
    }
  }
  return target;
}

/** Returns the explanation in a broker's error response, or undefined for any other response. */
function problemDetail(response: HttpResponse): string | undefined {
  if (response.headers["content-type"] !== PROBLEM) return undefined;
  try {
    const { detail, hint } = JSON.parse(response.text) as { detail?: string; hint?: string };
    return hint ? `${detail}; ${hint}` : detail;
  } catch {
    return undefined;
  }
}

interface FailedAttempt extends Failure {
  text: string;
  /** Whether the request may have had an effect. */
  unknown: boolean;
  retryAfterMs?: number;
}

/** The brokers of a client. Requests go to one of them until it fails. */
export class Cluster {
  readonly warn: (message: string, cause?: unknown) => void;
  readonly info: ((message: string) => void) | undefined;
  /** The percent-encoded name of the client's workers. */
  readonly workerHeader: string | undefined;
  /** Whether a broker has recognized a route, which shows that the URL is right. */
  reached = false;
  readonly #addresses: Address[] = [];
  readonly #options: ClientOptions;
  readonly #timeoutMs: number;
  readonly #warned = new Set<string>();
  readonly #lanes = new Map<string, Lane>();
  #current: number;

  constructor(url: string | readonly string[], options: ClientOptions) {
    checkOptions(options, "token", "auth", "timeoutMs", "fetch", "shareRequests", "warn", "info", "workerName");
    const urls = (typeof url === "string" ? url.split(",") : url).map(parseURL);
    for (const one of urls) this.#addresses.push(new Address(one, options.fetch, this.#addresses));
    this.#options = options;
    this.#timeoutMs = options.timeoutMs ?? 30_000;
    if (urls.length === 0) throw new TypeError("at least one URL is required");
    if (options.token !== undefined && options.auth) throw new TypeError("pass either token or auth");
    const hasCredentials = options.token !== undefined || Boolean(options.auth);
    const secure = urls.filter((one) => one.startsWith("https://"));
    if (hasCredentials && secure.length > 0 && secure.length < urls.length) {
      throw new TypeError("with TLS and credentials, every URL must start with https://");
    }
    checkFlag("shareRequests", options.shareRequests ?? true);
    if (typeof this.#timeoutMs !== "number" || !(this.#timeoutMs > 0 && this.#timeoutMs <= MAX_TIMEOUT_MS)) {
      throw new RangeError(`timeoutMs must be above 0 and at most ${MAX_TIMEOUT_MS}`);
    }
    if (options.info !== undefined && typeof options.info !== "function")
      throw new TypeError("info must be a function");
    this.workerHeader = workerHeader(options.workerName);
    this.#current = Math.floor(Math.random() * urls.length);
    this.info = options.info;
    this.warn = options.warn ?? ((message, cause) => console.warn("skeinmq: %s", message, ...(cause ? [cause] : [])));
  }

  get hasOwnFetch(): boolean {
    return this.#options.fetch !== undefined || fetchIsCustomized();
  }

  /** Whether each request gets its token from a function, so that a rejected one may be replaced. */
  get renewsToken(): boolean {
    return typeof this.#options.token === "function";
  }

  /** Returns a route's URL at each broker, starting with the current one. */
  urls(path: string): string[] {
    return this.#addresses.map((_, i) => `${this.#address(i).url}/v1${path}`);
  }

  warnOnce(text: string): void {
    if (this.#warned.has(text) || this.#warned.size >= MAX_WARNINGS) return;
    this.#warned.add(text);
    this.warn(text);
  }

  /** Repeats a call until it succeeds. Once an attempt has an unknown outcome, only a success resolves it. */
  async run<T>(call: Call<T>): Promise<T> {
    const deadline = performance.now() + this.#timeoutMs + (call.waitMs ?? 0);
    const shares = this.#options.shareRequests ?? !this.hasOwnFetch;
    const element = shares ? call.element : undefined;
    const write: Write = { element, deadline, lastDeadline: Infinity, places: [], blocked: undefined };
    const lane = call.sharedPath === undefined ? undefined : this.#lane(call.sharedPath);
    lane?.begin(write, call.orderKeys ?? []);
    let unknown = false;
    let succeeded = false;
    try {
      for (let failures = 1; ; failures++) {
        const request = this.#request(call, write.deadline);
        if (this.#options.auth || this.#options.token !== undefined) await this.#authorize(call, request, unknown);
        call.signal?.throwIfAborted();
        const outcome = await (lane ? lane.attempt(write, request) : this.#send(request));
        call.signal?.throwIfAborted();

        if ("status" in outcome) call.onResponse?.(outcome, request.broker);
        const attempt = this.#judge(call, outcome);
        if ("result" in attempt) {
          succeeded = true;
          return attempt.result;
        }
        unknown ||= attempt.unknown || request.repeated === true;
        if (attempt.transient && attempt.status !== 429) this.moveOn(request.broker);
        const backoffMs = Math.min(25 * 2 ** failures, 1000) * (0.5 + Math.random() / 2);
        const pauseMs = Math.max(backoffMs, attempt.retryAfterMs ?? 0);
        const isLast = call.singleAttemptMs || (call.once && unknown);
        if (!attempt.transient || isLast || performance.now() + pauseMs >= renew(write)) {
          throw errorFor(call, request, { ...attempt, unknown });
        }
        await sleep(pauseMs, call.signal);
      }
    } finally {
      lane?.end(write, succeeded);
      if (lane?.calls === 0) this.#lanes.delete(lane.path);
    }
  }

  /** Makes later requests go to the next broker. */
  moveOn(failed: string): void {
    if (this.#address().url === failed) this.#current++;
  }

  #address(after = 0): Address {
    return this.#addresses[(this.#current + after) % this.#addresses.length] as Address;
  }

  #lane(path: string): Lane {
    const lane = this.#lanes.get(path) ?? new Lane(path, this.#timeoutMs, (request) => this.#send(request));
    if (lane.calls === 0) this.#lanes.set(path, lane);
    return lane;
  }

  #request(call: Call<unknown>, deadline: number): HttpRequest {
    const { method, body, waitMs, streaming, signal } = call;
    const headers: Record<string, string> = { Accept: "application/json" };
    if (body !== undefined) headers["Content-Type"] = "application/json";
    Object.assign(headers, call.headers);
    if (call.idempotencyKey !== undefined) headers["Idempotency-Key"] = toByteString(trimKey(call.idempotencyKey));
    if (call.namesWorker && this.workerHeader) headers["Skein-Worker"] = this.workerHeader;
    const timeoutMs = call.singleAttemptMs ?? attemptMs(deadline, body?.length, call.waitMs) + (call.workMs ?? 0);
    const broker = this.#address().url;
    const target = targetOf(call);
    const patient = call.once || call.workMs !== undefined;
    return {
      broker,
      method,
      target,
      headers,
      body,
      timeoutMs,
      deadline,
      waitMs,
      patient,
      streaming,
      signal,
      repeated: false,
      onLate: call.onLate && ((outcome) => call.onLate?.(this.#lateResult(call, outcome))),
    };
  }

  async #lateResult<T>(call: Call<T>, outcome: Promise<Outcome>): Promise<T | undefined> {
    const attempt = this.#judge(call, await outcome);
    return "result" in attempt ? attempt.result : undefined;
  }

  async #authorize(call: Call<unknown>, request: HttpRequest, unknown: boolean): Promise<void> {
    try {
      const leftMs = Math.max(request.deadline - performance.now(), MIN_ATTEMPT_MS);
      request.headers.Authorization = await authorization(this.#options, leftMs, call.signal);
      call.onAuthorized?.(request.headers.Authorization);
    } catch (cause) {
      call.signal?.throwIfAborted();
      const mayRecover = call.inLoop === true && this.renewsToken;
      const transient = mayRecover || cause instanceof TokenTimeout;
      const mayBeWritten = unknown && call.method !== "GET";
      if (!transient && !mayBeWritten) throw cause;
      const text = `${unknown ? "no token for a retry" : "no token"}: ${describe(cause)}`;
      throw errorFor(call, request, { text, unknown, transient, cause });
    }
  }

  #send(request: HttpRequest): Promise<Outcome> {
    return this.#address().send(request);
  }

  #judge<T>(call: Call<T>, outcome: Outcome): { result: T } | FailedAttempt {
    if ("cause" in outcome) {
      const { cause, code, sent } = outcome;
      const outlastsCertificate = call.inLoop === true && this.reached;
      const transient = outlastsCertificate || !BAD_CERTIFICATE.test(code);
      return { text: `${String(cause)} ${code}`.trim(), unknown: sent, transient, cause };
    }
    const { status, headers, text } = outcome;
    const warning = headers["skein-warning"];
    if (warning) this.warnOnce(warning);
    const patient = call.outlastsProxy === true && this.reached;
    if (status >= 200 && status < 300) {
      try {
        const empty = status === 204 || call.streaming || call.unparsed;
        const parse = call.query?.decode || call.embeds ? parseEmbedding : parseJSON;
        const result = call.parse((empty ? undefined : (outcome.parsed ?? parse(text))) as never, outcome);
        this.reached = true;
        return { result };
      } catch (cause) {
        return { text: `unexpected response: ${String(cause)}`, status, unknown: true, transient: patient, cause };
      }
    }
    const detail = problemDetail(outcome);
    const fromProxy = detail === undefined;
    const reason = headers["skein-reason"] ?? "";
    const unknownRoute = status === 404 && reason === "";
    if (!fromProxy && !unknownRoute) this.reached = true;
    // A proxy's 503, unlike a broker's, can follow a request that it has passed on.
    const rejected = !fromProxy && [503, 507].includes(status);
    const mayPass = [408, 421, 429].includes(status) || status >= 500;
    return {
      text: `${status} ${detail ?? text.slice(0, 200).trim()}`,
      status,
      reason,
      unknown: status >= 500 && !rejected,
      transient: mayPass || (fromProxy && patient),
      retryAfterMs: status === 429 || status === 507 ? Number(headers["retry-after"]) * 1000 || 0 : 0,
    };
  }
}

function errorFor(call: Call<unknown>, request: HttpRequest, attempt: FailedAttempt): SkeinError {
  const text = `${call.method} ${request.broker}/v1${call.path}: ${attempt.text}`;
  const specific = ERRORS_BY_REASON.get(attempt.reason);
  if (call.method === "GET") return new (specific ?? SkeinError)(text, attempt);
  if (!attempt.unknown) return new (specific ?? NotWritten)(text, attempt);
  const error = new OutcomeUnknown(`outcome unknown: ${text}`, attempt);
  error.idempotencyKey = call.idempotencyKey;
  return error;
}
