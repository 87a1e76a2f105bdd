// HTTP/1.1 on Node's sockets. For a small request, node:http takes more CPU time than everything else
// together, so it is used only if a program has changed it (globals.ts).
//
// The connections behave like those of Node's global agents: each carries one request at a time, the
// most recently used one is taken first, and an idle one neither lasts long nor keeps the process alive.

import { builtin, type Bytes, type Http, type Socket } from "./node.js";
import { ResponseReader } from "./response-reader.js";

const IDLE_MS = 5000;
const MAX_IDLE_CONNECTIONS = 256;
const TCP_KEEP_ALIVE_MS = 1000;
/** An idle connection is closed this long before the server said that it would. */
const IDLE_MARGIN_MS = 1000;
const KEEP_ALIVE_TIMEOUT = /^timeout=(\d+)/;
const IP_ADDRESS = /^[\d.]+$|:/;

/** Gets the course of an exchange. It ends with one call of onResponse or onError. */
export interface Receiver {
  onData(): void;
  onResponse(response: ResponseReader): void;
  onError(error: unknown): void;
}

/** The connections to one origin. */
interface Pool {
  url: URL;
  idle: Connection[];
}

const pools = new Map<string, Pool>();

function connect(http: Http, { hostname, port, protocol }: URL): Socket {
  const host = hostname.replace(/^\[|\]$/g, "");
  const isSecure = protocol === "https:";
  const defaultPort = isSecure ? 443 : 80;
  const options = { host, port: Number(port || defaultPort), servername: IP_ADDRESS.test(host) ? "" : host };
  // With a key, the agent resumes TLS sessions.
  const socket = http.globalAgent.createConnection({ ...options, _agentKey: http.globalAgent.getName(options) });
  socket.setNoDelay(true);
  socket.setKeepAlive(true, TCP_KEEP_ALIVE_MS);
  socket.setTimeout(IDLE_MS);
  return socket;
}

export class Connection {
  /** Whether it has carried an earlier request. */
  reused = false;
  readonly #pool: Pool;
  readonly #socket: Socket;
  #idleMs = IDLE_MS;
  /** Undefined while the connection is idle, and once it is closed. */
  #exchange: { receiver: Receiver; response: ResponseReader } | undefined;

  /** Returns an idle connection to an origin, such as http://127.0.0.1:9250, or else a new one. */
  static take(http: Http, origin: string): Connection {
    let pool = pools.get(origin);
    if (!pool) {
      pool = { url: new URL(origin), idle: [] };
      pools.set(origin, pool);
    }
    return pool.idle.pop() ?? new Connection(pool, connect(http, pool.url));
  }

  static closeIdle(origin: string): void {
    for (const connection of pools.get(origin)?.idle.splice(0) ?? []) connection.close();
  }

  private constructor(pool: Pool, socket: Socket) {
    this.#pool = pool;
    this.#socket = socket;
    socket.on("data", (bytes: Bytes) => this.#onData(bytes));
    socket.on("error", (error: Error) => this.close(error));
    socket.on("end", () => this.#onEnd());
    socket.on("close", () => this.#onEnd());
    socket.on("timeout", () => {
      if (!this.#exchange) this.close();
    });
  }

  /** Sends a request. The path must be printable ASCII, and headers must be complete lines of it. */
  send(method: string, path: string, headers: string, body: string | undefined, receiver: Receiver): void {
    let head = `${method} ${path} HTTP/1.1\r\nHost: ${this.#pool.url.host}\r\n${headers}`;
    const expectsBody = method !== "GET" && method !== "DELETE";
    if (expectsBody || body !== undefined) {
      head += `Content-Length: ${builtin("buffer")?.Buffer.byteLength(body ?? "")}\r\n`;
    }
    this.#exchange = { receiver, response: new ResponseReader() };
    this.#socket.ref();
    this.#socket.write(`${head}\r\n${body ?? ""}`);
  }

  /** Closes the connection. Its exchange, if any, fails with the error. */
  close(error?: unknown): void {
    const exchange = this.#exchange;
    this.#exchange = undefined;
    const index = this.#pool.idle.indexOf(this);
    if (index >= 0) this.#pool.idle.splice(index, 1);
    this.#socket.destroy();
    exchange?.receiver.onError(error);
  }

  #onData(bytes: Bytes): void {
    const exchange = this.#exchange;
    if (!exchange) return this.close();
    exchange.receiver.onData();
    let isComplete: boolean;
    try {
      isComplete = exchange.response.push(bytes);
    } catch (error) {
      return this.close(error);
    }
    if (isComplete) this.#finish(exchange.receiver, exchange.response);
  }

  #onEnd(): void {
    const exchange = this.#exchange;
    if (!exchange) return this.close();
    if (exchange.response.endsWithConnection) return this.#finish(exchange.receiver, exchange.response);
    // These are the errors of node:http.
    const message = exchange.response.status >= 200 ? "aborted" : "socket hang up";
    this.close(Object.assign(new Error(message), { code: "ECONNRESET" }));
  }

  #finish(receiver: Receiver, response: ResponseReader): void {
    this.#exchange = undefined;
    const idleMs = allowedIdleMs(response);
    const isStillUploading = this.#socket.writableLength > 0;
    const isFull = this.#pool.idle.length >= MAX_IDLE_CONNECTIONS;
    if (idleMs <= 0 || isStillUploading || isFull) this.close();
    else this.#rest(idleMs);
    receiver.onResponse(response);
  }

  #rest(idleMs: number): void {
    if (idleMs !== this.#idleMs) this.#socket.setTimeout(idleMs);
    this.#idleMs = idleMs;
    this.reused = true;
    this.#socket.unref();
    this.#pool.idle.push(this);
  }
}

function allowedIdleMs({ reusable, headers }: ResponseReader): number {
  if (!reusable) return 0;
  const seconds = KEEP_ALIVE_TIMEOUT.exec(headers["keep-alive"] ?? "")?.[1];
  return seconds === undefined ? IDLE_MS : Math.min(Number(seconds) * 1000 - IDLE_MARGIN_MS, IDLE_MS);
}
