// The TypeScript worker that sets nothing but its concurrency. See plainWorkers.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";

const { SKEIN_URL, QUEUE = "", GATE = "", CONCURRENCY } = process.env;

/** @type {import("skeinmq").Handler<string, import("skeinmq").LeasedJob<string>>} */
async function handle(job) {
  if (job.text === "flaky" && job.deliveries <= 2) throw new Error("the service is down");
  console.log("start", job.text);
  switch (job.text) {
    case "slow":
      await sleep(1000);
      break;
    case "crash":
      await sleep(200);
      return process.exit(137);
    case "hang":
      return new Promise(() => {});
    default:
      while (!existsSync(GATE)) await sleep(100);
  }
  console.log("end", job.text);
}

await new Client(SKEIN_URL).work(QUEUE, QUEUE, handle, { concurrency: Number(CONCURRENCY) });
