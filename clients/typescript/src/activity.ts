// The throughput and the timings of a queue.

import type { Call } from "./cluster.js";
import type { Wire } from "./manage.js";
import { segment } from "./options.js";

/** The deliveries that started or ended in one minute. */
export interface ActivityMinute {
  at: Date;
  started: number;
  acked: number;
  /** Includes the last failures of dead jobs. */
  failed: number;
  dead: number;
  /** From when a job was due to its start. */
  meanWaitSeconds: number;
  maxWaitSeconds: number;
  meanRunSeconds: number;
  maxRunSeconds: number;
}

/** The last hour of a queue, from the brokers' memory. */
export interface QueueActivity {
  /** Oldest first. The last one is in progress. */
  minutes: ActivityMinute[];
  /** Earlier counts may be too low, as after a broker's restart. */
  completeSince: Date;
}

export function activityCall(queue: string): Call<QueueActivity> {
  return {
    method: "GET",
    path: `/queues/${segment(queue)}/activity`,
    parse: ({ minutes, completeSince }: { minutes: Wire<ActivityMinute>[]; completeSince: string }) => ({
      minutes: minutes.map((minute) => ({ ...minute, at: new Date(minute.at) })),
      completeSince: new Date(completeSince),
    }),
  };
}
