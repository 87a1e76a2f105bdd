// Receives whose responses are overdue.
//
// The caller asks again on a new connection, but the first request may have leased jobs. Their leases
// would expire, which uses up a delivery. So that request stays open until its timeout, and its jobs
// return to the queue without counting the delivery. The caller has not kept slots for them.

import type { Call, Cluster } from "./cluster.js";
import { type Delivery, nackCall } from "./queue.js";
import type { Job } from "./records.js";

/** The overdue receives of one worker, or of one call of receive. */
export class LateReceives {
  readonly #cluster: Cluster;
  readonly #pending = new Set<Promise<void>>();
  #released = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  watch<T>(call: Call<Delivery<T>>): Call<Delivery<T>> {
    call.onLate = (late) => {
      const releasing = late.then((delivery) => this.#release(delivery?.jobs ?? []));
      this.#pending.add(releasing);
      void releasing.then(() => this.#pending.delete(releasing));
    };
    return call;
  }

  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /** Waits until all have ended, and reports whether any has returned jobs to the queue. */
  async wait(): Promise<boolean> {
    await Promise.all(this.#pending);
    return this.#released;
  }

  async #release(jobs: Job[]): Promise<void> {
    if (!jobs[0]) return;
    const call = nackCall(jobs, "", { count: false });
    try {
      await this.#cluster.run({ ...call, outlastsProxy: true, inLoop: true });
    } catch (error) {
      this.#cluster.warn(`queue ${jobs[0].queue}: unstarted jobs wait for their leases: ${String(error)}`);
    }
    this.#released = true;
  }
}
