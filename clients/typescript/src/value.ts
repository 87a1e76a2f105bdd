// The value of a record or a schedule, as JSON or as text.

import { parseJSON } from "./json.js";

export interface HasValue<T> {
  /**
   * The value, parsed as JSON, with a bigint for an integer beyond 2^53. A null value is null. If it is not JSON,
   * reading this throws. Printing, copying and JSON.stringify then show text instead.
   */
  value: T;
  /** The value as text. A null value is "". It throws if the value is not UTF-8. Spreading can leave it out. */
  readonly text: string;
}

let decoder: TextDecoder | undefined;

export function toText(data: string | Uint8Array | null): string {
  if (typeof data === "string" || data === null) return data ?? "";
  decoder ??= new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  try {
    return decoder.decode(data);
  } catch {
    throw new TypeError("the value is not UTF-8; read its bytes from raw");
  }
}

/** The property text, for an object that has raw. */
export const TEXT = {
  configurable: true,
  get(this: { raw: Uint8Array | null }): string {
    return toText(this.raw);
  },
};

function define(owner: object, name: string, value: unknown): void {
  Object.defineProperty(owner, name, { value, configurable: true, enumerable: true, writable: true });
}

/** It is not enumerable, so only code that asks for the value gets the error. */
function rejectValue(owner: object, problem: string): void {
  Object.defineProperty(owner, "value", {
    configurable: true,
    enumerable: false,
    get(): never {
      throw new TypeError(problem);
    },
    set(this: object, value: unknown) {
      define(this, "value", value);
    },
  });
}

/** Gives owner the value that data has. decodeError is why the broker could not apply the value's schema. */
export function setValue(owner: HasValue<unknown>, data: string | Uint8Array | null, decodeError?: string): void {
  if (decodeError !== undefined) {
    return rejectValue(owner, `the value cannot be decoded: ${decodeError}; its bytes are in raw`);
  }
  let text: string | undefined;
  try {
    text = toText(data); // the broker sends very long text in base64 too
    owner.value = data === null ? null : parseJSON(text);
  } catch {
    rejectValue(owner, "the value is not JSON; read text instead, or its bytes from raw");
    if (text !== undefined) define(owner, "text", text);
  }
}
