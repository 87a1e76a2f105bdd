// Checks of arguments, for callers without a type checker.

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

/** Returns a duration as the broker writes it. */
export function formatMs(name: string, ms: number | undefined): string | undefined {
  if (ms === undefined) return undefined;
  if (typeof ms !== "number" || !(ms >= 0 && ms <= Number.MAX_SAFE_INTEGER)) {
    throw new TypeError(`${name} must be a number of milliseconds, not ${String(ms)}`);
  }
  return `${Math.ceil(ms)}ms`;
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
