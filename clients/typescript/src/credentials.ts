// The Authorization header.

export interface Credentials {
  /** An API token or JWT, or a function that returns the current one for each request. */
  token?: string | (() => string | Promise<string>);
  auth?: { user: string; password: string };
}

/** The token function did not settle in time. */
export class TokenTimeout extends Error {}

/** Returns the UTF-8 bytes of text as the characters that fetch and btoa expect. */
export function toByteString(text: string): string {
  return /^[ -~]*$/.test(text) ? text : String.fromCharCode(...new TextEncoder().encode(text));
}

async function awaitToken(token: Promise<string>, timeoutMs: number, signal?: AbortSignal): Promise<string> {
  let giveUp = (): void => {};
  const expiry = new Promise<never>((_, reject) => {
    giveUp = () => reject(new TokenTimeout(`the token function took longer than ${Math.round(timeoutMs)} ms`));
  });
  const timer = setTimeout(giveUp, timeoutMs);
  signal?.addEventListener("abort", giveUp);
  try {
    return await Promise.race([token, expiry]);
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", giveUp);
  }
}

export async function authorization(options: Credentials, timeoutMs: number, signal?: AbortSignal): Promise<string> {
  const { token = "", auth } = options;
  if (auth) return `Basic ${btoa(toByteString(`${auth.user}:${auth.password}`))}`;
  const result = typeof token === "function" ? token() : token;
  const text = typeof result === "string" ? result : await awaitToken(result, timeoutMs, signal);
  const secret = text.trim();
  // The error of Headers would quote it.
  if (!/^[ -~]+$/.test(secret)) throw new TypeError("the token is empty or malformed");
  return `Bearer ${secret}`;
}
