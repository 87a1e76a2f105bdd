// Detects a program's changes to Node's fetch, which node:http would bypass.
//
// They can precede the import of this package, so the defaults are recognized by their form. Anything
// unfamiliar counts as a change, because fetch is always correct, only slower.

const DISPATCHERS = [Symbol.for("undici.globalDispatcher.1"), Symbol.for("undici.globalDispatcher.2")];
const NODE_FETCH_SOURCE = /internal\/deps\/undici|lazyUndici/;

const verdicts = new WeakMap<object, boolean>();

function isNodeFetch(candidate: object): boolean {
  return NODE_FETCH_SOURCE.test(Function.prototype.toString.call(candidate));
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

function isChanged(name: string | symbol, isDefault: (value: object) => boolean): boolean {
  const value = Reflect.get(globalThis, name) as object | undefined;
  if (!value) return false;
  if (!verdicts.has(value)) verdicts.set(value, isDefault(value));
  return !verdicts.get(value);
}

/** Reports whether the global fetch or its dispatcher differs from Node's default at this moment. */
export function fetchIsCustomized(): boolean {
  return isChanged("fetch", isNodeFetch) || DISPATCHERS.some((name) => isChanged(name, isPlainAgent));
}
