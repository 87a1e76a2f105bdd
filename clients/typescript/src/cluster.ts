// Addresses, credentials and retries.

import { type Failure, LeaseLost, NotWritten, OutcomeUnknown, SkeinError } from "./errors.js";
import { parseJSON } from "./json.js";
import { checkOptions } from "./options.js";

export interface ClientOptions {
  /** An API token or JWT, or a function that returns the current one for each request. */
  token?: string | (() => string | Promise<string>);
  auth?: { user: string; password: string };
  /** How long a request is retried, up to 5 minutes. The default is 30 seconds. */
  timeoutMs?: number;
  /** Replaces the global fetch, for example to present a client certificate. */
  fetch?: (url: string, init: RequestInit) => Promise<Response>;
  /** Gets the broker's warnings, failed jobs and outages. The default is console.warn. */
  warn?: (message: string, cause?: unknown) => void;
}

/** A request that is safe to repeat. */
export interface Call<T> {
  method: "GET" | "POST";
  path: string;
  /** Converts a successful response. An exception means that it is not a broker's. */
  parse: (body: never, response: Response) => T;
  query?: Record<string, string | number | bigint | string[] | undefined>;
  headers?: Record<string, string>;
  body?: string;
  idempotencyKey?: string;
  /** How long the broker may hold the request. */
  waitMs?: number;
  /** If set, the timeout of the only attempt. The worker's loops retry by themselves. */
  singleAttemptMs?: number;
  /** Leaves the body of a successful response to parse. */
  streaming?: boolean;
  /** Only for reads: an aborted write would have an unknown outcome. */
  signal?: AbortSignal;
}

/** The time after which a silent broker is given up for the next one. */
export const ATTEMPT_TIMEOUT_MS = 10_000;
/** Half of the brokers' default idempotency-window. A later retry could store a record twice. */
const MAX_TIMEOUT_MS = 300_000;
const MAX_WARNINGS = 100;

// Node's codes for failures that precede the request. A browser does not say why fetch failed.
const NOT_CONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/;
const BAD_CERTIFICATE = /CERT|^UNABLE_TO_VERIFY/;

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

/** Returns the UTF-8 bytes of text as the characters that fetch and btoa expect. */
function toByteString(text: string): string {
  return String.fromCharCode(...new TextEncoder().encode(text));
}

/** Returns the explanation in a broker's error response, or undefined for any other response. */
function problemDetail(response: Response, body: string): string | undefined {
  if (response.headers.get("Content-Type") !== "application/problem+json") return undefined;
  try {
    const { detail, hint } = JSON.parse(body) as { detail?: string; hint?: string };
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
  readonly #urls: string[];
  readonly #options: ClientOptions;
  readonly #timeoutMs: number;
  readonly #warned = new Set<string>();
  #current: number;

  constructor(url: string | readonly string[], options: ClientOptions) {
    checkOptions(options, "token", "auth", "timeoutMs", "fetch", "warn");
    this.#urls = (typeof url === "string" ? url.split(",") : url).map(parseURL);
    this.#options = options;
    this.#timeoutMs = options.timeoutMs ?? 30_000;
    if (this.#urls.length === 0) throw new TypeError("at least one URL is required");
    if (options.token !== undefined && options.auth) throw new TypeError("pass either token or auth");
    if (typeof this.#timeoutMs !== "number" || !(this.#timeoutMs > 0 && this.#timeoutMs <= MAX_TIMEOUT_MS)) {
      throw new RangeError(`timeoutMs must be above 0 and at most ${MAX_TIMEOUT_MS}`);
    }
    this.#current = Math.floor(Math.random() * this.#urls.length);
    this.warn = options.warn ?? ((message, cause) => console.warn("skeinmq: %s", message, ...(cause ? [cause] : [])));
  }

  /** Repeats a call until it succeeds. Once an attempt has an unknown outcome, only a success resolves it. */
  async run<T>(call: Call<T>): Promise<T> {
    const waitMs = call.waitMs ?? 0;
    const deadline = performance.now() + this.#timeoutMs + waitMs;
    let unknown = false;
    for (let failures = 1; ; failures++) {
      const broker = this.#current;
      const url = `${this.#urls[broker]}/v1${call.path}`;
      const leftMs = Math.max(deadline - performance.now(), 100);
      const timeoutMs = call.singleAttemptMs ?? Math.min(ATTEMPT_TIMEOUT_MS + waitMs, leftMs);
      const outcome = await this.#attempt(call, url, timeoutMs).catch((cause: unknown): FailedAttempt => {
        if (!unknown || call.method === "GET") throw cause;
        return { text: `no token for a retry: ${String(cause)}`, unknown, cause };
      });
      call.signal?.throwIfAborted();
      if ("result" in outcome) return outcome.result;
      unknown ||= outcome.unknown;
      if (outcome.transient && outcome.status !== 429) this.#current = (broker + 1) % this.#urls.length;
      const backoffMs = Math.min(25 * 2 ** failures, 1000) * (0.5 + Math.random() / 2);
      const pauseMs = Math.max(backoffMs, outcome.retryAfterMs ?? 0);
      if (!outcome.transient || call.singleAttemptMs || performance.now() + pauseMs >= deadline) {
        const text = `${call.method} ${url}: ${outcome.text}`;
        if (call.method === "GET") throw new SkeinError(text, outcome);
        if (!unknown) throw new (outcome.reason === "lease-lost" ? LeaseLost : NotWritten)(text, outcome);
        const error = new OutcomeUnknown(`outcome unknown: ${text}`, outcome);
        error.idempotencyKey = call.idempotencyKey;
        throw error;
      }
      await sleep(pauseMs, call.signal);
    }
  }

  /** Throws only before it has sent anything. */
  async #attempt<T>(call: Call<T>, url: string, timeoutMs: number): Promise<{ result: T } | FailedAttempt> {
    const headers = await this.#headers(call);
    const query = new URLSearchParams();
    for (const [name, value] of Object.entries(call.query ?? {})) {
      for (const one of [value ?? []].flat()) query.append(name, String(one));
    }
    call.signal?.throwIfAborted();
    const abort = new AbortController();
    const cancel = (): void => abort.abort(new Error(`no response within ${Math.round(timeoutMs)} ms`));
    const timer = setTimeout(cancel, timeoutMs);
    call.signal?.addEventListener("abort", cancel);
    let response: Response;
    let text = "";
    try {
      const init: RequestInit = {
        method: call.method,
        headers,
        body: call.body,
        redirect: "manual",
        signal: abort.signal,
      };
      response = await (this.#options.fetch ?? fetch)(`${url}?${query}`, init);
      if (!call.streaming || !response.ok) text = await response.text();
    } catch (cause) {
      const code = String((cause as { cause?: { code?: unknown } } | undefined)?.cause?.code ?? "");
      const untrusted = BAD_CERTIFICATE.test(code);
      const unknown = !untrusted && !NOT_CONNECTED.test(code);
      return { text: `${String(cause)} ${code}`.trim(), unknown, transient: !untrusted, cause };
    } finally {
      clearTimeout(timer);
      call.signal?.removeEventListener("abort", cancel);
    }
    const { status } = response;
    this.#warnOnce(response.headers.get("Skein-Warning"));
    if (response.ok) {
      try {
        const empty = status === 204 || call.streaming;
        return { result: call.parse((empty ? undefined : parseJSON(text)) as never, response) };
      } catch (cause) {
        return { text: `unexpected response: ${String(cause)}`, status, unknown: true, cause };
      }
    }
    const detail = problemDetail(response, text);
    return {
      text: `${status} ${detail ?? text.slice(0, 200).trim()}`,
      status,
      reason: response.headers.get("Skein-Reason") ?? "",
      // A proxy's 503, unlike a broker's, can follow a request that it has passed on.
      unknown: status >= 500 && (detail === undefined || (status !== 503 && status !== 507)),
      transient: [408, 421, 429].includes(status) || status >= 500,
      retryAfterMs: status === 429 || status === 507 ? Number(response.headers.get("Retry-After")) * 1000 || 0 : 0,
    };
  }

  async #headers(call: Call<unknown>): Promise<Headers> {
    const type = call.body === undefined ? undefined : { "Content-Type": "application/json" };
    const headers = new Headers({ Accept: "application/json", ...type, ...call.headers });
    if (call.idempotencyKey !== undefined) headers.set("Idempotency-Key", toByteString(call.idempotencyKey));
    const { token, auth } = this.#options;
    if (auth) headers.set("Authorization", `Basic ${btoa(toByteString(`${auth.user}:${auth.password}`))}`);
    if (token !== undefined) {
      const secret = (typeof token === "function" ? await token() : token).trim();
      // The error of Headers would quote it.
      if (!/^[ -~]+$/.test(secret)) throw new TypeError("the token is empty or malformed");
      headers.set("Authorization", `Bearer ${secret}`);
    }
    return headers;
  }

  #warnOnce(text: string | null): void {
    if (text === null || this.#warned.has(text) || this.#warned.size >= MAX_WARNINGS) return;
    this.#warned.add(text);
    this.warn(text);
  }
}
