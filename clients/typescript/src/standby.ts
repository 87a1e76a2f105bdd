// A thread that extends leases and sends heartbeats while a handler blocks the event loop. Each worker
// or consumer keeps telling it what to send from which time on. The thread acts only if no newer order
// has arrived by then.

import { proxyEnvironment, USER_AGENT } from "./http.js";
import { builtin, host, type Thread } from "./node.js";

/** Its times are those of Date.now, which threads share. */
export interface Order {
  from: number;
  /** When the event loop will have been blocked for longer than a job may run. */
  until: number;
  /** The route at each broker. */
  urls: string[];
  authorization: string | undefined;
  intervalMs: number;
  body?: object;
}

/** The options of https.globalAgent that the thread needs, because it has an agent of its own. */
const TLS_OPTIONS = [
  "ca",
  "cert",
  "ciphers",
  "crl",
  "key",
  "maxVersion",
  "minVersion",
  "passphrase",
  "pfx",
  "rejectUnauthorized",
  "servername",
];

// This is text because a bundler would not copy a separate file, and could rewrite a function.
const SOURCE = `
const { parentPort } = process.getBuiltinModule("worker_threads");
const orders = new Map();
const never = new Int32Array(new SharedArrayBuffer(4));
let tls = {};
let proxyEnv;
let failures = 0;
let requests = 0;

parentPort.on("message", (message) => {
  if (message.tls) return void (tls = message.tls);
  if (message.proxyEnv) return void (proxyEnv = message.proxyEnv);
  const { id, order } = JSON.parse(message);
  if (order) orders.set(id, order);
  else orders.delete(id);
});

function post(url, { authorization, body, intervalMs }) {
  const http = process.getBuiltinModule(url.startsWith("https:") ? "https" : "http");
  const headers = { "User-Agent": "${USER_AGENT}", "Content-Type": "application/json" };
  if (authorization) headers.Authorization = authorization;
  const signal = AbortSignal.timeout(Math.ceil(Math.min(Math.max(intervalMs, 1000), 10000)));
  return new Promise((resolve, reject) => {
    const agent = new http.Agent({ proxyEnv });
    const request = http.request(url, { ...tls, method: "POST", headers, signal, agent });
    request.on("response", (response) => resolve(response.resume().statusCode));
    request.on("error", reject);
    request.end(JSON.stringify(body));
  });
}

async function execute(id, order) {
  const now = Date.now();
  order.from = Infinity;
  if (now >= order.until) return;
  requests++;
  try {
    const status = await post(order.urls[failures % order.urls.length], order);
    // The main thread learns of a lost lease or membership by itself.
    if (status >= 300 && status !== 409) throw new Error("status " + status);
    order.from = now + order.intervalMs;
  } catch (error) {
    if (!order.failed) parentPort.postMessage({ id, failure: String(error) });
    order.failed = true;
    failures++;
    order.from = now + 250;
  }
  requests--;
}

function check() {
  for (const [id, order] of orders) {
    if (Date.now() >= order.from) void execute(id, order);
  }
  if (requests > 0) return void setTimeout(check, 100);
  // In its event loop, the thread would be woken by every order, which is for every job of a worker.
  Atomics.wait(never, 0, 0, 100);
  setImmediate(check);
}
check();
`;

let thread: Thread | undefined;
/** The options that the thread has. */
let threadTLS: Record<string, unknown> = {};
/** By the id of each user, the function that gets its failures. */
const users = new Map<number, (failure: string) => void>();
let lastId = 0;

function startThread(): void {
  const threads = builtin("worker_threads");
  if (!threads) return;
  try {
    // The host's loaders and instrumentation must not start a second time.
    const env = { ...host.process?.env, NODE_OPTIONS: "" };
    const started = new threads.Worker(SOURCE, { eval: true, execArgv: [], env });
    started.on("error", (error: Error) => {
      if (thread === started) thread = undefined;
      for (const report of users.values()) report(String(error));
    });
    started.on("message", ({ id, failure }: { id: number; failure: string }) => users.get(id)?.(failure));
    started.unref();
    started.postMessage({ proxyEnv: { ...proxyEnvironment() } });
    threadTLS = {};
    thread = started;
  } catch {
    // Node's permission model can forbid threads. The worker then warns if it needed one.
  }
}

function shareTLSOptions(): void {
  const options = builtin("https")?.globalAgent.options ?? {};
  if (TLS_OPTIONS.every((name) => options[name] === threadTLS[name])) return;
  threadTLS = Object.fromEntries(Object.entries(options).filter(([name]) => TLS_OPTIONS.includes(name)));
  thread?.postMessage({ tls: threadTLS });
}

/** One worker's or consumer's use of the thread. */
export class Standby {
  readonly #id = ++lastId;
  #hasOrder = false;

  constructor(onFailure: (failure: string) => void) {
    users.set(this.#id, onFailure);
    if (!thread) startThread();
  }

  get available(): boolean {
    return thread !== undefined;
  }

  /** Replaces the previous order. */
  set(order: Order | undefined): void {
    if (!order && !this.#hasOrder) return;
    this.#hasOrder = order !== undefined;
    if (order?.urls.some((url) => url.startsWith("https:"))) shareTLSOptions();
    thread?.postMessage(JSON.stringify({ id: this.#id, order }));
  }

  close(): void {
    this.set(undefined);
    users.delete(this.#id);
    if (users.size > 0) return;
    void thread?.terminate();
    thread = undefined;
  }
}
