// The requests of a member that concern its whole group.

import type { Call } from "../cluster.js";
import { SkeinError } from "../errors.js";
import { segment } from "../options.js";

const MAX_LOGGED_PARTITIONS = 20;

type Send = <R>(call: Call<R>) => Promise<R>;

/** What a seek does to a partition. */
interface Change {
  from?: number | bigint | null;
  to: number | bigint;
}

/** Some partition has no offset, and the others are where a member that starts at the same time has put them. */
function isNewGroup(changes: Change[]): boolean {
  const started = changes.filter(({ from }) => from !== null && from !== undefined);
  return started.length < changes.length && started.every(({ from, to }) => from === to);
}

/** Moves a group that is new to the topic to a time. It never moves a group that has offsets there. */
export async function startAt(send: Send, group: string, topic: string, time: Date): Promise<void> {
  const seek = (flags: { dryRun?: true; force?: boolean }): Promise<Change[]> =>
    send({
      method: "POST",
      path: `/groups/${segment(group)}/seek`,
      body: JSON.stringify({ topic, to: "time", time: time.toISOString(), ...flags }),
      parse: ({ positions }: { positions: Change[] }) => [...positions],
    });

  for (const force of [false, true]) {
    try {
      const changes = await seek({ dryRun: true });
      if (isNewGroup(changes)) await seek({ force });
      return;
    } catch (error) {
      if (!(error instanceof SkeinError)) throw error;
      // The records of a topic that does not exist yet are all new.
      if (error.status === 404) return;
      // The group has members: another that starts now, or those that read other topics.
      if (error.status !== 409 || force) throw error;
    }
  }
}

/** The call's result describes a member's partitions. */
export function assignmentCall(group: string, member: string, signal: AbortSignal): Call<string> {
  return {
    method: "GET",
    path: `/groups/${segment(group)}`,
    signal,
    parse: ({ partitions }: { partitions: { topic: string; partition: number; owner?: string }[] }) => {
      const names = partitions.filter(({ owner }) => owner === member).map((one) => `${one.topic}/${one.partition}`);
      if (names.length === 0) return "assigned no partitions";
      const count = names.length === 1 ? "1 partition" : `${names.length} partitions`;
      const omitted = names.splice(MAX_LOGGED_PARTITIONS).length;
      return `assigned ${count}: ${names.join(", ")}${omitted > 0 ? ` and ${omitted} more` : ""}`;
    },
  };
}
