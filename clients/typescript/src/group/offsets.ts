// The requests of a member that concern its whole group.

import { type Call, sleep } from "../cluster.js";
import { hasStatus } from "../errors.js";
import { segment } from "../options.js";

const MAX_LOGGED_PARTITIONS = 20;
/** The time that another member's seek gets to finish, before a registration stores offsets. */
const OTHER_SEEK_MS = 1000;

type Send = <R>(call: Call<R>) => Promise<R>;

/** What a seek does to a partition. */
interface Change {
  from?: number | bigint | null;
  to: number | bigint;
}

/** Moves a group that is new to a topic to a time, which can take several attempts. */
export class TimedStart {
  readonly #send: Send;
  readonly #group: string;
  readonly #topic: string;
  readonly #time: Date;
  #hasBegun = false;

  constructor(send: Send, group: string, topic: string, time: Date) {
    this.#send = send;
    this.#group = group;
    this.#topic = topic;
    this.#time = time;
  }

  /** It never moves a group that has offsets in the topic. */
  async apply(): Promise<void> {
    for (const force of [false, true]) {
      try {
        const isNew = await this.#isNew();
        if (!isNew) return;
        this.#hasBegun = true;
        await this.#seek({ force });
        return;
      } catch (error) {
        // The records of a topic that does not exist yet are all new.
        if (hasStatus(error, 404)) return;
        // The group has members: another that starts now, or those that read other topics.
        if (!hasStatus(error, 409) || force) throw error;
      }
    }
  }

  /** Reports whether the group has no offsets, apart from those of this member's seek. */
  async #isNew(): Promise<boolean> {
    const changes = await this.#seek({ dryRun: true });
    const stored = changes.filter(({ from }) => from !== null && from !== undefined);
    const hasMoved = stored.some(({ from, to }) => from !== to);
    if (hasMoved || stored.length === changes.length) return false;
    if (stored.length === 0 || this.#hasBegun) return true;
    // Another member is seeking, or the topic has gained partitions, which a seek would skip.
    await sleep(OTHER_SEEK_MS);
    return false;
  }

  #seek(flags: { dryRun?: true; force?: boolean }): Promise<Change[]> {
    return this.#send({
      method: "POST",
      path: `/groups/${segment(this.#group)}/seek`,
      body: JSON.stringify({ topic: this.#topic, to: "time", time: this.#time.toISOString(), ...flags }),
      parse: ({ positions }: { positions: Change[] }) => [...positions],
    });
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
