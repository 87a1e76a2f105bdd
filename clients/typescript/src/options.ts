// Checks of arguments, for callers without a type checker.

const MAX_TOPICS = 8;
const UNIT_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3600_000, d: 86_400_000 };

/** Rejects unknown options: a misspelled delay or filter must not be ignored. */
export function checkOptions<T extends object>(options: T, ...known: (keyof T & string)[]): void {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`expected an object with ${known.join(", ")}`);
  }
  for (const name of Object.keys(options)) {
    if (!(known as string[]).includes(name)) {
      throw new TypeError(`unknown option "${name}"; expected ${known.join(", ")}`);
    }
  }
}

/** Returns an optional limit, which is infinite by default. */
export function checkLimit(name: string, limit = Infinity): number {
  if (typeof limit !== "number" || !(limit > 0)) throw new RangeError(`${name} must be a number above 0`);
  return limit;
}

export function checkFlag(name: string, flag = false): boolean {
  if (typeof flag !== "boolean") throw new TypeError(`${name} must be true or false`);
  return flag;
}

/** Unlike instanceof, this also recognizes a Date of another realm. */
export function isDate(value: unknown): value is Date {
  return Object.prototype.toString.call(value) === "[object Date]";
}

/** Returns a time in milliseconds since the epoch. */
export function checkTime(name: string, time: Date | number): number {
  const ms = isDate(time) ? time.getTime() : time;
  if (!Number.isSafeInteger(ms)) {
    throw new TypeError(`${name} must be a valid Date or whole milliseconds since the epoch, not ${String(time)}`);
  }
  return ms;
}

export function checkHandler(handler: unknown): void {
  if (typeof handler !== "function") throw new TypeError("the handler must be a function");
  if (tagOf(handler)?.endsWith("GeneratorFunction")) throw new TypeError("the handler must not be a generator");
}

/** Detects a generator behind a wrapper, which checkHandler cannot see. */
export function checkHandlerResult(result: unknown): void {
  const tag = tagOf(result);
  const isGenerator = tag === "Generator" || tag === "AsyncGenerator";
  if (isGenerator) throw new TypeError("the handler returned a generator, which did not run");
}

/** Unlike instanceof, this also recognizes an object of another realm, such as outside Jest's sandbox. */
export function tagOf(value: unknown): string | undefined {
  return (value as { [Symbol.toStringTag]?: string } | null | undefined)?.[Symbol.toStringTag];
}

export function checkCount(name: string, count: number, max: number): number {
  if (typeof count !== "number") throw new RangeError(`${name} must be from 1 to ${max}, not of type ${typeof count}`);
  if (!Number.isInteger(count) || count < 1 || count > max) throw new RangeError(`${name} must be from 1 to ${max}`);
  return count;
}

/** Returns a duration as the broker writes it. */
export function formatMs(name: string, ms: number | undefined): string | undefined {
  if (ms === undefined) return undefined;
  if (typeof ms !== "number" || !(ms >= 0 && ms <= Number.MAX_SAFE_INTEGER)) {
    throw new TypeError(`${name} must be a number of milliseconds, not ${String(ms)}`);
  }
  return `${Math.ceil(ms)}ms`;
}

/** Returns a duration for the log. */
export function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)}s`;
}

/** Returns the milliseconds of a duration as the broker writes it. */
export function parseMs(text: string): number {
  let ms = 0;
  for (const [, number, unit = ""] of text.matchAll(/([\d.]+)(ms|s|m|h|d)/g)) {
    ms += Number(number) * (UNIT_MS[unit] ?? 0);
  }
  return Math.round(ms);
}

/** One topic, or up to eight, highest priority first. */
export type Topics = string | readonly string[];

export function topicList(topics: Topics): string[] {
  if (typeof topics === "string") return [topics];
  if (!Array.isArray(topics) || topics.length === 0 || topics.length > MAX_TOPICS) {
    throw new TypeError(`expected a topic, or an array of 1 to ${MAX_TOPICS} topics, highest priority first`);
  }
  return [...topics];
}

/** Returns a name as one segment of a path. */
export function segment(name: string): string {
  if (typeof name !== "string" || ["", ".", ".."].includes(name)) {
    throw new TypeError(`invalid name "${name}"`);
  }
  return encodeURIComponent(name);
}

/** Returns an idempotency key as a header would carry it, so that it is the same in a body. */
export function trimKey(key: string): string {
  if (/^[!-~]+$/.test(key)) return String(key);
  const trimmed = String(key).replace(/^[\t\n\r ]+|[\t\n\r ]+$/g, "");
  if (/\p{Cc}/u.test(trimmed)) throw new TypeError("idempotencyKey must not have control characters");
  return trimmed;
}
