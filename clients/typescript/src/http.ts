// Single HTTP exchanges. In Node they use node:http, which takes far less CPU time than fetch.

import { builtin, type Bytes, type Http, type IncomingMessage, type Socket } from "./node.js";

export type Fetch = (url: string, init: RequestInit) => Promise<Response>;

interface Exchange {
  method: string;
  headers: Record<string, string>;
  body?: string;
  /** The time without progress after which the exchange fails. */
  timeoutMs: number;
  /** When its call gives up. */
  deadline: number;
  streaming?: boolean;
  signal?: AbortSignal;
}

export interface HttpRequest extends Exchange {
  /** The broker's URL. */
  broker: string;
  /** The path after /v1, and the query. */
  target: string;
  /** How long the broker may hold it. */
  waitMs?: number;
  /** Only its timeout ends it, because it must not be repeated or is expected to take long. */
  patient?: boolean;
  /** It was sent twice, and the first outcome is unknown. */
  repeated?: boolean;
  /** The length of the body that earns time for its upload. The default is all of it. */
  uploadLength?: number;
  /** If set, an exchange that is given up before its timeout stays open, and this gets its outcome. */
  onLate?: (outcome: Promise<Outcome>) => void;
}

/** What an exchange waits for. It is unknown with fetch, and while a proxy opens a tunnel. */
export type Step = "name lookup" | "connection" | "TLS handshake" | "response" | "unknown";

/** Follows an exchange, and can end it before its timeout. */
export interface Observer {
  onStep?(step: Step): void;
  onProgress?(): void;
  /**
   * Returns the error with which to give up, if any. ms starts again with each step. It leaves out a name
   * lookup, and the time in which the event loop was blocked.
   */
  onSilence(ms: number, reusedConnection: boolean): Silence | undefined;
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

/** How long a broker that seems alive may take to respond. */
export const ATTEMPT_TIMEOUT_MS = 10_000;
/** A resolver waits five seconds for each name server that is down. */
const LOOKUP_TIMEOUT_MS = 15_000;
/** A longer wait would delay the detection of a dead connection. */
export const LONG_POLL_MS = 2000;
export const USER_AGENT = "skeinmq-node";
export const MIN_ATTEMPT_MS = 100;
/** Half of the brokers' default idempotency-window. A later retry could store a record twice. */
export const MAX_TIMEOUT_MS = 300_000;
export const PROBLEM = "application/problem+json";
export const BAD_CERTIFICATE = /CERT|^UNABLE_TO_VERIFY/;
const NOT_CONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$/;
/** An upload shows no progress, so it gets the time that it needs at this rate. */
export const SLOW_BYTES_PER_MS = 32;
const TICK_MS = 100;
/** A longer tick means that the event loop was blocked, so that no response could be read. */
const MAX_TICK_MS = 400;
/** Where undici keeps the dispatcher of the global fetch. Node's fetch ignores the one that ends in 1. */
const DISPATCHER = Symbol.for("undici.globalDispatcher.2");

const fetchAtImport = globalThis.fetch;

/** Returns the variables from which node:http takes its proxy, if Node was told to obey them. */
export function proxyEnvironment(): object | undefined {
  const proxyEnv = builtin("https")?.globalAgent.options?.proxyEnv ?? builtin("http")?.globalAgent.options?.proxyEnv;
  return proxyEnv as object | undefined;
}

/** Reports whether node:http would bypass a mock or a proxy that the program has installed for fetch. */
export function fetchIsCustomized(): boolean {
  if (globalThis.fetch !== fetchAtImport) return true;
  const dispatcher = Reflect.get(globalThis, DISPATCHER) as { dispatch: unknown } | undefined;
  if (dispatcher === undefined) return false;
  const hasInterceptors = dispatcher.dispatch !== dispatcher.constructor.prototype.dispatch;
  if (hasInterceptors) return true;
  const { name } = dispatcher.constructor;
  if (name === "EnvHttpProxyAgent") return proxyEnvironment() === undefined;
  return name !== "Agent";
}

/** Returns the timeout of an attempt that begins now. */
export function attemptMs(deadline: number, uploadLength = 0, waitMs = 0): number {
  const leftMs = Math.max(deadline - performance.now(), MIN_ATTEMPT_MS);
  return Math.min(ATTEMPT_TIMEOUT_MS + waitMs + uploadLength / SLOW_BYTES_PER_MS, leftMs);
}

/** This client gave up waiting for a response. */
export class Silence extends Error {}

export function isSilence(outcome: Outcome): boolean {
  return "cause" in outcome && outcome.cause instanceof Silence;
}

/** Reports whether this client or a proxy gave up waiting for a response. */
export function timedOut(outcome: Outcome): boolean {
  return "cause" in outcome ? outcome.cause instanceof Silence : outcome.status === 504;
}

/** Calls expire when a request is aborted, has made no progress for its timeout, or its observer gives up. */
class Watchdog {
  /** fetch does not tell. */
  reusedConnection = true;
  readonly #request: Exchange;
  readonly #observer: Observer;
  readonly #expire: (error: Error) => void;
  readonly #onAbort = (): void => this.#expire(new Error("the request was aborted"));
  readonly #timer = setInterval(() => this.#check(), TICK_MS);
  #progressAt = performance.now();
  #checkedAt = this.#progressAt;
  #silentMs = 0;
  #step: Step = "unknown";
  /** The steps before the response do not prolong the call beyond this time. */
  #responseDueAt: number;

  constructor(request: Exchange, observer: Observer, expire: (error: Error) => void) {
    this.#request = request;
    this.#observer = observer;
    this.#expire = expire;
    this.#responseDueAt = Math.max(request.deadline, this.#progressAt + request.timeoutMs);
    request.signal?.addEventListener("abort", this.#onAbort);
  }

  get mayHaveSent(): boolean {
    return this.#step === "response" || this.#step === "unknown";
  }

  /** Gives each step its own time, so that a slow one does not make the broker seem dead in the next. */
  enter(step: Step): void {
    this.#step = step;
    this.#progressAt = performance.now();
    this.#silentMs = 0;
    this.#observer.onStep?.(step);
  }

  progress(): void {
    this.#progressAt = performance.now();
    this.#silentMs = 0;
    this.#responseDueAt = Infinity;
    this.#observer.onProgress?.();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#request.signal?.removeEventListener("abort", this.#onAbort);
  }

  #check(): void {
    const isLookingUp = this.#step === "name lookup";
    const stepMs = isLookingUp ? LOOKUP_TIMEOUT_MS : this.#request.timeoutMs;
    const timeoutMs = Math.min(stepMs, this.#responseDueAt - this.#progressAt);
    const awaited = this.#step === "unknown" ? "response" : this.#step;
    const now = performance.now();
    // After a blocked event loop, timers fire before waiting input is read. So the previous check decides.
    const overdue = this.#checkedAt - this.#progressAt >= timeoutMs;
    if (!isLookingUp) this.#silentMs += Math.min(now - this.#checkedAt, MAX_TICK_MS);
    this.#checkedAt = now;
    const error = overdue
      ? new Silence(`no ${awaited} within ${Math.round(Math.max(timeoutMs, 0))} ms`)
      : this.#observer.onSilence(this.#silentMs, this.reusedConnection);
    if (!error) return;
    this.stop();
    this.#expire(error);
  }
}

/** Reports the steps in which a socket connects. */
function followSocket(socket: Socket, watchdog: Watchdog): void {
  if (!socket.connecting) return watchdog.enter("response");
  // A socket gets its port when it begins to connect to an address.
  watchdog.enter(socket.localPort ? "connection" : "name lookup");
  socket.once("lookup", () => watchdog.enter("connection"));
  socket.once("connect", () => watchdog.enter(socket.encrypted ? "TLS handshake" : "response"));
  socket.once("secureConnect", () => watchdog.enter("response"));
}

function noResponse(cause: unknown, mayHaveSent = true): NoResponse {
  const error = cause as { code?: unknown; cause?: { code?: unknown } } | undefined;
  const code = String(error?.cause?.code ?? error?.code ?? "");
  return { cause, code, sent: mayHaveSent && !BAD_CERTIFICATE.test(code) && !NOT_CONNECTED.test(code) };
}

function httpModule(url: string): Http | undefined {
  return builtin(url.startsWith("https:") ? "https" : "http");
}

/** Makes the next request to a URL open a connection. fetch has no such control over its pool. */
export function closeIdleConnections(url: string): void {
  const { hostname, port, protocol } = new URL(url);
  const defaultPort = protocol === "https:" ? 443 : 80;
  const prefix = `${hostname.replace(/^\[|\]$/g, "")}:${port || defaultPort}:`;
  for (const [name, sockets] of Object.entries(httpModule(url)?.globalAgent.freeSockets ?? {})) {
    if (name.startsWith(prefix)) sockets.forEach((socket) => socket.destroy());
  }
}

function toResponse(status: number, headers: HttpResponse["headers"], chunks: Bytes[]): Outcome {
  const bytes = chunks.length > 1 ? builtin("buffer")?.Buffer.concat(chunks) : chunks[0];
  if (!bytes) return { status, headers, text: "" };
  const compressed = headers["content-encoding"]?.toLowerCase().endsWith("gzip");
  try {
    return { status, headers, text: String(compressed ? builtin("zlib")?.gunzipSync(bytes) : bytes) };
  } catch (cause) {
    return noResponse(cause);
  }
}

/** Never rejects. */
export function send(
  url: string,
  request: Exchange,
  ownFetch: Fetch | undefined,
  observer: Observer,
): Promise<Outcome> {
  const http = httpModule(url);
  // fetch may use HTTP/2, where an aborted request leaves its dead connection in use.
  const needsFetch = ownFetch || fetchIsCustomized();
  if (needsFetch || !http) return sendWithFetch(url, request, ownFetch, observer);
  return sendWithModule(http, url, request, observer).catch(noResponse);
}

/** By origin, the options of node:http that name it. Given a URL, Node would parse it for every request. */
const endpoints = new Map<string, { protocol: string; hostname: string; port: string }>();

function requestOptions(url: string, request: Exchange): object {
  const pathStart = url.indexOf("/", "https://".length);
  const origin = url.slice(0, pathStart);
  let endpoint = endpoints.get(origin);
  if (!endpoint) {
    const { protocol, hostname, port } = new URL(origin);
    endpoint = { protocol, hostname: hostname.replace(/^\[|\]$/g, ""), port };
    endpoints.set(origin, endpoint);
  }
  const { protocol, hostname, port } = endpoint;
  const encoding = request.streaming ? "identity" : "gzip";
  const headers = { "User-Agent": USER_AGENT, "Accept-Encoding": encoding, ...request.headers };
  return { protocol, hostname, port, path: url.slice(pathStart), method: request.method, headers };
}

function sendWithModule(http: Http, url: string, request: Exchange, observer: Observer): Promise<Outcome> {
  return new Promise((resolve) => {
    const outgoing = http.request(requestOptions(url, request));
    const fail = (error: unknown): void => {
      watchdog.stop();
      resolve(noResponse(error, watchdog.mayHaveSent));
      outgoing.destroy();
    };
    const watchdog = new Watchdog(request, observer, fail);
    watchdog.reusedConnection = outgoing.reusedSocket;
    outgoing.on("error", fail);
    outgoing.on("socket", (socket: Socket) => followSocket(socket, watchdog));
    outgoing.on("response", (incoming: IncomingMessage) => {
      const { statusCode: status, headers } = incoming;
      watchdog.progress();
      if (request.streaming && status < 300) {
        watchdog.stop();
        resolve({ status, headers, text: "", stream: builtin("stream")?.Readable.toWeb(incoming) });
        return;
      }
      const chunks: Bytes[] = [];
      incoming.on("error", fail);
      incoming.on("data", (chunk: Bytes) => {
        watchdog.progress();
        chunks.push(chunk);
      });
      incoming.on("end", () => {
        watchdog.stop();
        resolve(toResponse(status, headers, chunks));
      });
    });
    // With a string, Node would encode the headers as UTF-8 too, and change an idempotency key.
    outgoing.end(request.body === undefined ? undefined : builtin("buffer")?.Buffer.from(request.body));
  });
}

async function sendWithFetch(
  url: string,
  request: Exchange,
  ownFetch: Fetch | undefined,
  observer: Observer,
): Promise<Outcome> {
  const abort = new AbortController();
  const watchdog = new Watchdog(request, observer, (error) => abort.abort(error));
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
    return noResponse(abort.signal.reason ?? cause); // some replacements of fetch drop the reason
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
