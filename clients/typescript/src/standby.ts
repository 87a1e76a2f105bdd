// A thread that extends leases while a handler blocks the event loop. Each worker keeps telling it
// what to extend from which time on. The thread acts only if no newer order has arrived by then.

import { builtin, host, type Thread } from "./node.js";

/** Its times are those of Date.now, which threads share. */
export interface Order {
  from: number;
  /** When the event loop will have been blocked for longer than a job may run. */
  until: number;
  /** The extend route of each broker. */
  urls: string[];
  authorization: string | undefined;
  leaseMs: number;
  receipts: string[];
}

// This is text because a bundler would not copy a separate file, and could rewrite a function.
const SOURCE = `
const { parentPort } = process.getBuiltinModule("worker_threads");
const orders = new Map();
const never = new Int32Array(new SharedArrayBuffer(4));
let failures = 0;
let requests = 0;

parentPort.on("message", (message) => {
  const { id, order } = JSON.parse(message);
  if (order) orders.set(id, order);
  else orders.delete(id);
});

async function extend(order) {
  const now = Date.now();
  const { receipts } = order;
  order.from = Infinity;
  if (receipts.length === 0 || now >= order.until) return;
  requests++;
  try {
    const response = await fetch(order.urls[failures % order.urls.length], {
      method: "POST",
      headers: order.authorization ? { Authorization: order.authorization } : {},
      body: JSON.stringify({ receipts, lease: Math.ceil(order.leaseMs) + "ms" }),
      redirect: "error",
      signal: AbortSignal.timeout(Math.ceil(Math.min(Math.max(order.leaseMs / 4, 1000), 10000))),
    });
    await response.arrayBuffer();
    if (response.status >= 500) throw new Error("unavailable");
    order.from = now + order.leaseMs / 4;
  } catch {
    failures++;
    order.from = now + 250;
  }
  requests--;
}

function check() {
  for (const order of orders.values()) {
    if (Date.now() >= order.from) void extend(order);
  }
  if (requests > 0) return void setTimeout(check, 100);
  // In its event loop, the thread would be woken by every order, which is for every job of a worker.
  Atomics.wait(never, 0, 0, 100);
  setImmediate(check);
}
check();
`;

let thread: Thread | undefined;
let users = 0;
let lastId = 0;

function startThread(): void {
  const threads = builtin("worker_threads");
  if (!threads) return;
  try {
    // The host's loaders and instrumentation must not start a second time.
    const env = { ...host.process?.env, NODE_OPTIONS: "" };
    const started = new threads.Worker(SOURCE, { eval: true, execArgv: [], env });
    started.on("error", () => {
      if (thread === started) thread = undefined;
    });
    started.unref();
    thread = started;
  } catch {
    // Node's permission model can forbid threads. The worker then warns if it needed one.
  }
}

/** One worker's use of the thread. */
export class Standby {
  readonly #id = ++lastId;

  constructor() {
    users++;
    if (!thread) startThread();
  }

  get available(): boolean {
    return thread !== undefined;
  }

  /** Replaces the previous order. */
  set(order: Order | undefined): void {
    thread?.postMessage(JSON.stringify({ id: this.#id, order }));
  }

  close(): void {
    this.set(undefined);
    users--;
    if (users > 0) return;
    void thread?.terminate();
    thread = undefined;
  }
}
