// Warns when a declaration lowers a queue's limit, which an operator may have raised to clear a backlog.

import type { Cluster } from "./cluster.js";
import { ATTEMPT_TIMEOUT_MS } from "./http.js";
import { stringifyJSON } from "./json.js";
import { parseMs } from "./options.js";

const LIMITS = ["maxDeliveries", "maxLeased", "maxPerKey", "maxRate"];

type Description = Record<string, unknown>;
type Result = { after: Description; status: number };

/** Sends a request of a declaration, and returns its status. A PATCH that names a limit costs another request. */
export async function sendChange(cluster: Cluster, method: string, path: string, fields: object): Promise<number> {
  const body = stringifyJSON(fields);
  const limits = LIMITS.filter((limit) => body.includes(`"${limit}"`));
  const before = method === "PATCH" && limits.length > 0 ? await describe(cluster, path) : undefined;
  const result = await cluster.run<Result>({ method, path, body, parse: (after, { status }) => ({ after, status }) });
  if (!before) return result.status;
  for (const limit of limits) {
    const from = before[limit] ?? "none";
    const to = result.after[limit] ?? "none";
    if (capacity(limit, to) < capacity(limit, from)) {
      cluster.warn(`queue ${before.name}: the declaration lowered ${limit} from ${from} to ${to}`);
    }
  }
  return result.status;
}

/** A warning must not fail a declaration, or wait for every partition's leader as a GET would. */
function describe(cluster: Cluster, path: string): Promise<Description | undefined> {
  const request = { method: "PATCH", path, body: '{"dryRun":true}', singleAttemptMs: ATTEMPT_TIMEOUT_MS };
  const parse = (description: Description): Description => description;
  return cluster.run({ ...request, parse }).catch(() => undefined);
}

/** Orders the values of a limit. */
function capacity(limit: string, value: unknown): number {
  const [count, period] = String(value).split("/");
  const isUnlimited = value === "none" || (value === 0 && limit === "maxDeliveries");
  if (isUnlimited) return Infinity;
  return period ? Number(count) / parseMs(period) : Number(count);
}
