// Where a handler has failed, as a nack reports it.

import { MAX_CAUSES } from "./errors.js";

const MAX_FRAMES = 10;
const MAX_FRAME_CHARS = 300;
/** V8's "at name (path:line:column)", or "at path:line:column". */
const FRAME = /^at (?:async )?(?:(.+?) \()?(.+):(\d+):\d+\)?$/;
const LIBRARY = /node_modules|[ (]node:/;

export interface Trace {
  location?: string;
  trace?: string;
}

/** Returns the errors among a thrown value and its causes, root cause first. */
function causesOf(thrown: unknown): Error[] {
  const chain: Error[] = [];
  let error = thrown as (Error & { errors?: unknown[] }) | undefined;
  while (typeof error?.stack === "string" && chain.length <= MAX_CAUSES) {
    chain.unshift(error);
    error = (error.cause ?? error.errors?.[0]) as Error | undefined;
  }
  return chain;
}

function framesOf({ stack = "", message }: Error): string[] {
  const own = message.includes("\n") ? stack.replace(message, "") : stack; // a message can quote another stack
  const lines = own.split("\n").map((line) => line.trim().slice(0, MAX_FRAME_CHARS));
  return lines.filter((line) => FRAME.test(line)).slice(0, MAX_FRAMES);
}

/** Omits the start of the path, which can differ between hosts. */
function locationOf(frame: string): string {
  const [, name, path = "", line] = FRAME.exec(frame) ?? [];
  const file = path.split(/[\\/]/).slice(-2).join("/");
  return name ? `${file}:${line} in ${name}` : `${file}:${line}`;
}

/** Returns the location and the trace for a nack. Both start at the root cause. */
export function traceOf(thrown: unknown): Trace {
  const lines: string[] = [];
  const frames: string[] = [];
  try {
    for (const error of causesOf(thrown)) {
      if (lines.length > 0) lines.push(`which caused ${error.name.slice(0, MAX_FRAME_CHARS)}:`);
      const own = framesOf(error);
      lines.push(...own);
      frames.push(...own);
    }
  } catch {
    // The value only resembles an error. Its job must be nacked all the same.
  }
  const culprit = frames.find((frame) => !LIBRARY.test(frame)) ?? frames[0];
  return culprit ? { location: locationOf(culprit), trace: lines.join("\n") } : {};
}
