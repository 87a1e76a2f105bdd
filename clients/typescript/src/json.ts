// JSON with exact integers.

/** TypeScript's ES2025 library lacks JSON's access to source text. */
const exactJSON = JSON as unknown as {
  parse(text: string, reviver: (key: string, value: unknown, context: { source: string }) => unknown): unknown;
  rawJSON(text: string): object;
};

/** Returns a unique string. Pages that are not served securely lack crypto.randomUUID. */
export function randomId(): string {
  if (typeof crypto.randomUUID === "function") return crypto.randomUUID();
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (b) => b.toString(16).padStart(2, "0")).join("");
}

/** The digits of the shortest integer that a number may not hold exactly. */
const LONG_NUMBER = 16;
/** Finds every integer from 9e15 on, but no fraction, and no string that is only digits. */
const LARGE_INTEGER = /(?<![\d."])(?:\d{17}|9\d{15})/;

function isDigit(code: number): boolean {
  return code >= 0x30 && code <= 0x39;
}

/** Checks each window from its end, and so skips most characters. A regular expression costs as much as parsing. */
function hasLongNumber(text: string): boolean {
  for (let start = 0; start + LONG_NUMBER <= text.length;) {
    let at = start + LONG_NUMBER - 1;
    while (at >= start && isDigit(text.charCodeAt(at))) at--;
    if (at < start) return true;
    start = at + 1;
  }
  return false;
}

/** Like JSON.parse, but an integer that a number cannot hold exactly becomes a bigint. */
export function parseJSON(text: string): unknown {
  // A reviver is several times slower.
  if (!hasLongNumber(text) || !LARGE_INTEGER.test(text)) return JSON.parse(text);
  return exactJSON.parse(text, (_, value, { source }) =>
    typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value,
  );
}

/** By each result of toJSON, the fields with their exact integers, which stringifyJSON writes instead. */
const originals = new WeakMap<object, object>();

export function toJSON(this: object): object {
  const { id } = this as { id?: string };
  const text = JSON.stringify({ ...this, id, raw: undefined }, (_, value: unknown) => {
    if (typeof value !== "bigint") return value;
    return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
  });
  const result = JSON.parse(text) as object;
  originals.set(result, { ...this });
  return result;
}

/** Lets JSON.stringify write an object with bigints: as numbers if that is exact, and otherwise as strings. */
export function printable<T extends object>(object: T): T {
  return Object.defineProperty(object, "toJSON", { value: toJSON, writable: true });
}

/** Like JSON.stringify, but writes a bigint as a number, and rejects NaN and the infinities. */
export function stringifyJSON(root: unknown): string {
  const text = JSON.stringify(root, (_, value: unknown) => {
    if (typeof value === "object" && value !== null) return originals.get(value) ?? value;
    if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`${value} is not JSON`);
    return typeof value === "bigint" ? exactJSON.rawJSON(String(value)) : value;
  }) as string | undefined;
  if (text === undefined) throw new TypeError(`a value of type ${typeof root} is not JSON`);
  return text;
}

/**
 * Returns the same text however a document was spelled, or a copy of its source if that would round a number.
 * Programs store this text as a key, so its form must not change.
 */
export function canonicalJSON(source: string): string {
  const tokens = source.match(/"(?:[^"\\]|\\.)*"|\d[\d.eE+-]*/g) ?? [];
  if (tokens.some(isRounded)) return structuredClone(source); // a slice would keep its whole response alive
  return stringifyJSON(parseJSON(source));
}

/** Reports whether parseJSON changes the value of a string or a number. */
function isRounded(token: string): boolean {
  const isStringOrInteger = /^"|^\d+$/.test(token);
  return !isStringOrInteger && significantDigits(token) !== significantDigits(String(Number(token)));
}

function significantDigits(number: string): string {
  const mantissa = number.replace(/\.|e.*/gi, "");
  return mantissa.replace(/^0+|0+$/g, "");
}

/** Like parseJSON, but each member "key" or "value" is its JSON text, which has all digits. */
export function parseEmbedding(text: string): unknown {
  const names = /"(?:key|value)"\s*:/g; // it cannot match within a string, where quotes are escaped
  // The broker adds no white space, so any in its response belongs to a stored document.
  const isCompact = /^[[{]+"\w+":\S/.test(text);
  const members: string[] = [];
  let outline = ""; // has the index of each member, which is cheaper than quoting its text
  let at = 0;
  while (names.test(text)) {
    const start = names.lastIndex;
    outline += text.slice(at, start) + members.length;
    at = names.lastIndex = endOfMember(text, start);
    const source = text.slice(start, at);
    members.push(isCompact ? source : source.trim());
  }
  const parsed = parseJSON(outline + text.slice(at));
  restoreMembers(parsed, members);
  return parsed;
}

/** Replaces the indexes in each record. A reviver would be several times slower. */
function restoreMembers(node: unknown, members: string[]): void {
  if (typeof node !== "object" || node === null) return;
  if ("key" in node) node.key = members[node.key as number];
  if ("value" in node) node.value = members[node.value as number];
  else for (const child of Object.values(node)) restoreMembers(child, members);
}

/** Returns the index of the comma or brace that follows a member's value. */
function endOfMember(text: string, at: number): number {
  for (let depth = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') at = endOfString(text, at);
    else if (depth === 0 && (char === "," || char === "}")) break;
    else if (char === "{" || char === "[") depth++;
    else if (char === "}" || char === "]") depth--;
  }
  return at;
}

/** Returns the index of the closing quote, which follows an even number of backslashes. */
function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (text[at - backslashes - 1] === "\\") backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return text.length;
}
