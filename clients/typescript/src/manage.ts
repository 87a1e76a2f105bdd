// What the requests about jobs, queues, dead letters and schedules have in common.

import type { Call, Cluster } from "./cluster.js";
import { checkFlag } from "./options.js";

/** T as a response has it, with its times as text. */
export type Wire<T> = { [Name in keyof T]: TimeAsText<T[Name]> };
type TimeAsText<V> = V extends Date ? string : V;

/** A page of a list. It can be empty although more follow. */
export interface Part<T> {
  items: T[];
  next: string | undefined;
}

/** Returns the call for the first page of a list, whose items are in the given member of each response. */
export function listCall<W, T>(
  path: string,
  member: string,
  decode: (item: W) => T,
  query: Call<unknown>["query"] = {},
): Call<Part<T>> {
  return {
    method: "GET",
    path,
    query,
    parse: (page: Record<string, unknown>) => ({
      items: (page[member] as W[]).map(decode),
      next: page.next as string | undefined,
    }),
  };
}

/** Yields the items of all pages. */
export async function* paginate<T>(cluster: Cluster, first: Call<Part<T>>): AsyncGenerator<T> {
  let after: string | undefined;
  do {
    const part = await cluster.run({ ...first, query: { ...first.query, after } });
    yield* part.items;
    after = part.next;
  } while (after);
}

/** Returns a boolean option as a parameter. A string such as "false" must not count as true. */
export function flag(name: string, value: boolean | undefined): "true" | undefined {
  return checkFlag(name, value) ? "true" : undefined;
}

export function optionalDate(text: string | undefined): Date | undefined {
  return text ? new Date(text) : undefined;
}
