// Node's own modules. Importing them would break browsers and bundlers, and their types would make
// every user install @types/node, so this file declares the little that the package uses.

interface Emitter {
  on(event: string, listener: (value: never) => void): void;
}

export interface IncomingMessage extends Emitter {
  statusCode: number;
  headers: Record<string, string | undefined>;
}

export interface Socket {
  connecting: boolean;
  encrypted?: boolean;
  localPort?: number;
  once(event: string, listener: () => void): void;
}

/** A Buffer. */
export interface Bytes {
  readonly length: number;
}

interface Agent {
  options?: Record<string, unknown>;
  /** By a name that starts with "HOST:PORT:". */
  freeSockets?: Record<string, { destroy(): void }[]>;
}

export interface Http {
  request(options: object): Emitter & { reusedSocket: boolean; end(body?: Bytes): void; destroy(): void };
  globalAgent: Agent;
}

export interface Thread extends Emitter {
  postMessage(message: unknown): void;
  unref(): void;
  terminate(): Promise<number>;
}

export interface AsyncHooks {
  createHook(callbacks: object): { enable(): void; disable(): void };
  executionAsyncId(): number;
  executionAsyncResource(): object;
}

interface Modules {
  async_hooks: AsyncHooks;
  buffer: { Buffer: { from(text: string): Bytes; concat(chunks: Bytes[]): Bytes } };
  http: Http;
  https: Http;
  os: { hostname(): string };
  stream: { Readable: { toWeb(incoming: IncomingMessage): ReadableStream<Uint8Array> } };
  worker_threads: { Worker: new (source: string, options: object) => Thread };
  zlib: { gunzipSync(bytes: Bytes): Bytes };
}

interface Process {
  pid: number;
  env: Record<string, string | undefined>;
  nextTick(callback: () => void): void;
  kill(pid: number, signal: string): void;
  prependListener?(signal: string, listener: () => void): void;
  off?(signal: string, listener: () => void): void;
  listenerCount(signal: string): number;
  getActiveResourcesInfo?(): string[];
  getBuiltinModule<Name extends keyof Modules>(name: Name): Modules[Name];
}

export const host = globalThis as {
  process?: Process;
  navigator?: { userAgent?: string };
  setImmediate?(callback: () => void): void;
};

const loaded: Partial<Modules> = {};

/** Returns undefined in browsers, and in runtimes that only imitate Node. */
export function builtin<Name extends keyof Modules>(name: Name): Modules[Name] | undefined {
  if (loaded[name]) return loaded[name];
  if (host.navigator?.userAgent?.startsWith("Node.js")) loaded[name] = host.process?.getBuiltinModule(name);
  return loaded[name];
}
