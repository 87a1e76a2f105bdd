// Single HTTP exchanges. In Node they use node:http, which takes far less CPU time than fetch.

import { fetchIsCustomized } from "./globals.js";
import { builtin, type IncomingMessage } from "./node.js";

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface HttpRequest {
  /** The broker's URL. */
  broker: string;
  method: string;
  /** The path after /v1, and the query. */
  target: string;
  headers: Record<string, string>;
  body?: string;
  /** The time without progress after which the exchange fails. */
  timeoutMs: number;
  streaming?: boolean;
  signal?: AbortSignal;
}

export interface HttpResponse {
  status: number;
  /** By lower-case name. */
  headers: Record<string, string | undefined>;
  text: string;
  /** The body as JSON, if it is already parsed. */
  parsed?: unknown;
  /** The body of a successful streaming request. */
  stream?: ReadableStream<Uint8Array>;
}

export interface NoResponse {
  cause: unknown;
  /** Node's error code. A browser does not say why a request failed. */
  code: string;
  /** Whether the request may have reached a broker. */
  sent: boolean;
}

export type Outcome = HttpResponse | NoResponse;

/** The time after which a silent broker is given up for the next one. */
export const ATTEMPT_TIMEOUT_MS = 10_000;
export const MIN_ATTEMPT_MS = 100;
export const PROBLEM = "application/problem+json";
export const BAD_CERTIFICATE = /CERT|^UNABLE_TO_VERIFY/;
const NOT_CONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/;
/** An upload shows no progress, so it gets the time that it needs at this rate. */
const SLOW_BYTES_PER_MS = 32;
/** After a blocked event loop, timers fire before waiting input is read. */
const LAST_LOOK_MS = 50;

/** Returns the timeout of an attempt that begins now. */
export function attemptMs(deadline: number, body = "", waitMs = 0): number {
  const leftMs = Math.max(deadline - performance.now(), MIN_ATTEMPT_MS);
  return Math.min(ATTEMPT_TIMEOUT_MS + waitMs + body.length / SLOW_BYTES_PER_MS, leftMs);
}

class Silence extends Error {}

/** Reports whether this client or a proxy gave up waiting for a response. */
export function timedOut(outcome: Outcome): boolean {
  return "cause" in outcome ? outcome.cause instanceof Silence : outcome.status === 504;
}

/** Calls expire when a request is aborted, or has made no progress for its timeout. */
class Watchdog {
  readonly #request: HttpRequest;
  readonly #expire: () => void;
  #timer: ReturnType<typeof setTimeout>;
  #progressAt = performance.now();

  constructor(request: HttpRequest, expire: (error: Error) => void) {
    const timeoutMs = Math.round(request.timeoutMs);
    this.#request = request;
    this.#expire = () => expire(new Silence(`no response within ${timeoutMs} ms`));
    this.#timer = setTimeout(() => this.#check(false), timeoutMs);
    request.signal?.addEventListener("abort", this.#expire);
  }

  progress(): void {
    this.#progressAt = performance.now();
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#request.signal?.removeEventListener("abort", this.#expire);
  }

  #check(wasOverdue: boolean): void {
    const leftMs = this.#progressAt + this.#request.timeoutMs - performance.now();
    const overdue = leftMs <= 0;
    if (overdue && wasOverdue) this.#expire();
    else this.#timer = setTimeout(() => this.#check(overdue), overdue ? LAST_LOOK_MS : leftMs);
  }
}

function noResponse(cause: unknown): NoResponse {
  const error = cause as { code?: unknown; cause?: { code?: unknown } } | undefined;
  const code = String(error?.cause?.code ?? error?.code ?? "");
  return { cause, code, sent: !BAD_CERTIFICATE.test(code) && !NOT_CONNECTED.test(code) };
}

/** Never rejects. */
export function send(request: HttpRequest, ownFetch?: Fetch): Promise<Outcome> {
  const url = `${request.broker}/v1${request.target}`;
  const http = builtin(url.startsWith("https:") ? "https" : "http");
  if (ownFetch || request.streaming || !http || fetchIsCustomized()) return sendWithFetch(url, request, ownFetch);

  return new Promise<Outcome>((resolve, reject) => {
    const outgoing = http.request(url, { method: request.method, headers: request.headers });
    const fail = (error: unknown): void => {
      watchdog.stop();
      reject(error);
      outgoing.destroy();
    };
    const watchdog = new Watchdog(request, fail);
    outgoing.on("error", fail);
    outgoing.on("response", (incoming: IncomingMessage) => {
      let text = "";
      watchdog.progress();
      incoming.setEncoding("utf8");
      incoming.on("error", fail);
      incoming.on("data", (chunk: string) => {
        watchdog.progress();
        text += chunk;
      });
      incoming.on("end", () => {
        watchdog.stop();
        resolve({ status: incoming.statusCode, headers: incoming.headers, text });
      });
    });
    // With a string, Node would encode the headers as UTF-8 too, and change an idempotency key.
    outgoing.end(request.body === undefined ? undefined : builtin("buffer")?.Buffer.from(request.body));
  }).catch(noResponse);
}

async function sendWithFetch(url: string, request: HttpRequest, ownFetch?: Fetch): Promise<Outcome> {
  const abort = new AbortController();
  const watchdog = new Watchdog(request, (error) => abort.abort(error));
  try {
    const incoming = await (ownFetch ?? fetch)(url, {
      method: request.method,
      headers: new Headers(request.headers),
      body: request.body,
      redirect: "manual",
      signal: abort.signal,
    });
    const response: HttpResponse = { status: incoming.status, headers: {}, text: "" };
    incoming.headers.forEach((value, name) => (response.headers[name] = value));
    if (request.streaming && incoming.ok) response.stream = incoming.body ?? undefined;
    else response.text = await readText(incoming, watchdog);
    return response;
  } catch (cause) {
    return noResponse(cause);
  } finally {
    watchdog.stop();
  }
}

async function readText(incoming: Response, watchdog: Watchdog): Promise<string> {
  if (!incoming.body?.getReader) return incoming.text(); // some replacements of fetch have no streams
  const reader = incoming.body.getReader();
  const decoder = new TextDecoder();
  let text = "";
  for (;;) {
    watchdog.progress();
    const { done, value } = await reader.read();
    text += decoder.decode(value, { stream: !done });
    if (done) return text;
  }
}
