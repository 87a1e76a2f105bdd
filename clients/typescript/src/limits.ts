// Warns when a declaration lowers a limit, which an operator may have raised to save a backlog.

import type { Cluster } from "./cluster.js";
import { ATTEMPT_TIMEOUT_MS } from "./http.js";
import { parseMs, segment } from "./options.js";

const RETENTION = ["retentionMs", "retentionBytes", "deleteRetentionMs", "minCompactionLagMs", "retainUnsettled"];
const LIMITS = [...RETENTION, "maxRecordBytes", "maxDeliveries", "maxLeased", "maxPerKey", "maxRate"];

type Change = () => Promise<void>;
type Settings = Record<string, number | bigint | string | boolean | undefined>;
/** A topic, or a queue, which has its settings at the top level. */
type Description = Settings & { config?: Settings; effectiveConfig?: Settings; logs?: { highWatermark: number }[] };

/** Compares a topic or queue before and after a change. */
export async function watchLimits(cluster: Cluster, kind: string, name: string, change: Change): Promise<void> {
  const before = await describe(cluster, kind, name);
  await change();
  const after = await describe(cluster, kind, name);
  if (!before || !after) return;
  const isEmptyTopic = before.logs?.every((log) => log.highWatermark === 0);
  for (const limit of LIMITS) {
    const isFirstSetting = isEmptyTopic && before.config?.[limit] === undefined; // as after an automatic creation
    const from = (before.effectiveConfig ?? before)[limit] ?? "none";
    const to = (after.effectiveConfig ?? after)[limit] ?? "none";
    if (!isFirstSetting && capacity(limit, to) < capacity(limit, from)) {
      cluster.warn(`${kind} ${name}: the declaration lowered ${limit} from ${from} to ${to}`);
    }
  }
}

/** Makes one attempt, because a warning must not fail a declaration or hold it up. */
function describe(cluster: Cluster, kind: string, name: string): Promise<Description | undefined> {
  const call = { method: "GET", path: `/${kind}s/${segment(name)}`, singleAttemptMs: ATTEMPT_TIMEOUT_MS };
  return cluster.run({ ...call, parse: (description: Description) => description }).catch(() => undefined);
}

/** Orders the values of a limit. */
function capacity(limit: string, value: Settings[string]): number {
  if (limit === "retainUnsettled") return Number(value === true);
  const [count, period] = String(value).split("/");
  const isUnlimited = value === "none" || value === -1 || (value === 0 && limit === "maxDeliveries");
  if (isUnlimited) return Infinity;
  return period ? Number(count) / parseMs(period) : Number(count);
}
