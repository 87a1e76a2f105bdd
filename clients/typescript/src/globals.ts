// Detects a program's changes to fetch and node:http, such as mocks, tracing and proxies, which a faster
// transport would bypass.
//
// They can precede the import of this package, so the defaults are recognized by their form. Anything
// unfamiliar counts as a change, because the slower transport is always correct.

import { type Agent, builtin, type Http } from "./node.js";
import { MAX_HEAD_BYTES } from "./response-reader.js";

const DISPATCHERS = [Symbol.for("undici.globalDispatcher.1"), Symbol.for("undici.globalDispatcher.2")];
const NODE_FETCH_SOURCE = /internal\/deps\/undici|lazyUndici/;
/** The forms that some functions of node:http and node:https have, from Node 20 to 25. */
const NODE_HTTP_SOURCES = [
  /^function request\(url, options, cb\) \{\s+return new ClientRequest\(url, options, cb\);\s+\}$/,
  /^function request\(\.\.\.args\) \{[^]+ options\._defaultAgent = module\.exports\.globalAgent;/,
  /^function addRequest\([^]+ this\.freeSockets\[name\]/,
  /^function addRequest\([^]+\[kPerRequestCheckServerIdentity\]/,
  /^function connect\(\.\.\.args\) \{\s+const normalized = /,
  /^function createConnection\([^]+ debug\(.(http )?createConnection/,
  /^function createSocket\([^]+ this\.createConnection\(options, oncreate\)/,
  /^function onSocket\([^]+\(onSocketNT, this, socket, err\)/,
  /^function end\(chunk, encoding, callback\) \{[^]+ this\._implicitHeader\(\);/,
];
const DEFAULT_AGENT_OPTIONS: Record<string, unknown[]> = {
  keepAlive: [true],
  scheduling: ["lifo"],
  timeout: [5000],
  noDelay: [true],
  path: [null],
  defaultPort: [80, 443],
  protocol: ["http:", "https:"],
};
/** Methods that Node's ClientRequest only inherits. */
const INHERITED_METHODS = ["emit", "setHeader", "write"];
const REQUEST_CHANNELS = ["request.created", "request.start", "request.error", "response.finish"];

let requestChannels: { readonly hasSubscribers: boolean }[] | undefined;

const verdicts = new WeakMap<object, boolean>();

function sourceOf(candidate: object): string {
  return typeof candidate === "function" ? Function.prototype.toString.call(candidate) : "";
}

function isNodeFetch(candidate: object): boolean {
  return NODE_FETCH_SOURCE.test(sourceOf(candidate));
}

function isNodeHttp(candidate: object): boolean {
  const source = sourceOf(candidate);
  return NODE_HTTP_SOURCES.some((form) => form.test(source));
}

function symbolField(owner: object, name: string): unknown {
  const key = Object.getOwnPropertySymbols(owner).find((symbol) => symbol.description === name);
  return key && Reflect.get(owner, key);
}

/** Recognizes the dispatcher that Node installs when anything first uses fetch or Headers. */
function isPlainAgent(dispatcher: object): boolean {
  if (dispatcher.constructor?.name !== "Agent") return false;
  const prototype = Object.getPrototypeOf(dispatcher) as object;
  if (Reflect.get(dispatcher, "dispatch") !== Reflect.get(prototype, "dispatch")) return false;
  const factory = symbolField(dispatcher, "factory");
  if (typeof factory !== "function" || factory.name !== "defaultFactory") return false;
  const options = symbolField(dispatcher, "options");
  if (!options) return false;
  return Object.values(options).every((value) => value === undefined || value === Infinity);
}

function isChanged(owner: object, name: string | symbol, isDefault: (value: object) => boolean): boolean {
  const value = Reflect.get(owner, name) as object | undefined;
  if (!value) return false;
  if (!verdicts.has(value)) verdicts.set(value, isDefault(value));
  return !verdicts.get(value);
}

/** Reports whether the global fetch or its dispatcher differs from Node's default at this moment. */
export function fetchIsCustomized(): boolean {
  if (isChanged(globalThis, "fetch", isNodeFetch)) return true;
  return DISPATCHERS.some((name) => isChanged(globalThis, name, isPlainAgent));
}

function hasDefaultSettings({ keepAlive, maxSockets, maxTotalSockets, options }: Agent): boolean {
  if (!keepAlive || maxSockets !== Infinity || maxTotalSockets !== Infinity) return false;
  for (const name in options) {
    const value = options[name];
    if (value !== undefined && !DEFAULT_AGENT_OPTIONS[name]?.includes(value)) return false;
  }
  return true;
}

function agentIsCustomized({ Agent, globalAgent }: Http): boolean {
  if (Object.getPrototypeOf(globalAgent) !== Agent.prototype) return true;
  if (isChanged(globalAgent, "addRequest", isNodeHttp)) return true;
  // The agent of node:https can have a method of its own, which calls that of node:http.
  if (isChanged(builtin("http")?.Agent.prototype ?? {}, "addRequest", isNodeHttp)) return true;
  if (isChanged(globalAgent, "createConnection", isNodeHttp)) return true;
  if (isChanged(globalAgent, "createSocket", isNodeHttp)) return true;
  return !hasDefaultSettings(globalAgent);
}

function requestsAreObserved(): boolean {
  const prototype = builtin("http")?.ClientRequest?.prototype ?? {};
  if (isChanged(prototype, "end", isNodeHttp) || isChanged(prototype, "onSocket", isNodeHttp)) return true;
  if (INHERITED_METHODS.some((name) => Object.hasOwn(prototype, name))) return true;
  const channels = builtin("diagnostics_channel");
  requestChannels ??= channels && REQUEST_CHANNELS.map((name) => channels.channel(`http.client.${name}`));
  return requestChannels?.some((channel) => channel.hasSubscribers) ?? true;
}

/** Reports whether node:http or node:https, or its global agent, differs from Node's default at this moment. */
export function httpIsCustomized(http: Http): boolean {
  if (builtin("http")?.maxHeaderSize !== MAX_HEAD_BYTES) return true; // --max-http-header-size
  return isChanged(http, "request", isNodeHttp) || agentIsCustomized(http) || requestsAreObserved();
}
