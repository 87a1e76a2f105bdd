// Makes a declaration write only if its topic or queue differs. A program then needs no permission to change what
// an operator has already set up.

import type { Cluster } from "./cluster.js";
import { hasStatus, SkeinError } from "./errors.js";
import { ATTEMPT_TIMEOUT_MS } from "./http.js";
import { stringifyJSON } from "./json.js";
import { parseMs } from "./options.js";

const DURATION = /^(\d+(\.\d+)?(ms|s|m|h|d))+$/;
const DURATION_SETTING = /^(lease|retryDelay.*|.*Ms)$/;

/** What a declaration would have to change. */
export interface Difference {
  found: boolean;
  /** Only brokers know whether these settings have their defaults. */
  resets: string[];
}

export const DIFFERENT: Difference = { found: true, resets: [] };

/** compare takes the response to a GET of path. */
export async function writeIfDifferent(
  cluster: Cluster,
  path: string,
  compare: (current: never) => Difference,
  write: () => Promise<void>,
): Promise<void> {
  async function read(singleAttemptMs?: number): Promise<Difference> {
    try {
      return await cluster.run({ method: "GET", path, parse: compare, singleAttemptMs });
    } catch (error) {
      if (error instanceof SkeinError) return DIFFERENT; // the write reports whatever is wrong
      throw error;
    }
  }

  // The first read gets one attempt, because a queue cannot be read while a partition has no leader.
  const first = await read(ATTEMPT_TIMEOUT_MS);
  if (!first.found && first.resets.length === 0) return;
  try {
    await write();
  } catch (error) {
    if (!hasStatus(error, 403)) throw error;
    const { found, resets } = await read();
    if (found) throw error;
    if (resets.length > 0) cluster.warnOnce(`the declaration cannot restore ${resets.join(", ")}: ${error.message}`);
  }
}

/** Both have the names and types of the HTTP API. */
export function compareSettings(declared: object, current: Record<string, unknown>): Difference {
  const difference: Difference = { found: false, resets: [] };
  for (const [name, value] of Object.entries(declared)) {
    if (value === null) difference.resets.push(name);
    else if (value !== undefined && normal(name, value) !== normal(name, current[name])) difference.found = true;
  }
  return difference;
}

/** Gives all spellings of a duration or a rate the same text. */
function normal(name: string, value: unknown): string {
  if (typeof value !== "string") return stringifyJSON(value ?? null);
  if (name === "maxRate") return value.replace(/\/(\d*)(.+)/, (_, count, unit) => `/${inMs(`${count || 1}${unit}`)}`);
  return DURATION_SETTING.test(name) ? inMs(value) : stringifyJSON(value);
}

function inMs(text: string): string {
  return DURATION.test(text) ? String(parseMs(text)) : stringifyJSON(text);
}
