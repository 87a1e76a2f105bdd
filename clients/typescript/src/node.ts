// Node's own modules. Importing them would break browsers and bundlers, and their types would make
// every user install @types/node, so this file declares the little that the package uses.

interface Emitter {
  on(event: string, listener: (value: never) => void): void;
}

export interface IncomingMessage extends Emitter {
  statusCode: number;
  headers: Record<string, string | undefined>;
  setEncoding(encoding: "utf8"): void;
}

interface Http {
  request(url: string, options: object): Emitter & { end(body?: Uint8Array): void; destroy(): void };
}

export interface Thread extends Emitter {
  postMessage(message: unknown): void;
  unref(): void;
  terminate(): Promise<number>;
}

interface Modules {
  buffer: { Buffer: { from(text: string): Uint8Array } };
  http: Http;
  https: Http;
  os: { hostname(): string };
  worker_threads: { Worker: new (source: string, options: object) => Thread };
}

interface Process {
  pid: number;
  env: Record<string, string | undefined>;
  kill(pid: number, signal: string): void;
  prependListener?(signal: string, listener: () => void): void;
  off?(signal: string, listener: () => void): void;
  listenerCount(signal: string): number;
  getActiveResourcesInfo?(): string[];
  getBuiltinModule?<Name extends keyof Modules>(name: Name): Modules[Name];
}

export const host = globalThis as {
  process?: Process;
  navigator?: { userAgent?: string };
  setImmediate?(callback: () => void): void;
};

const loaded: Partial<Modules> = {};

/** Returns undefined before Node 20.16, and in runtimes that only imitate Node. */
export function builtin<Name extends keyof Modules>(name: Name): Modules[Name] | undefined {
  const runtime = host.navigator?.userAgent ?? "Node.js";
  if (runtime.startsWith("Node.js")) loaded[name] ??= host.process?.getBuiltinModule?.(name);
  return loaded[name];
}
