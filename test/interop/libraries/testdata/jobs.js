// Copies each job to the topic results. With the arguments FROM and TO, produces those jobs instead.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";

const { SKEIN_URL, LEASE, LEASES, RELEASE = "" } = process.env;
const leaseMs = Number(LEASE) * 1000;
const client = new Client(SKEIN_URL);

/** @param {import("skeinmq").Job} job */
async function copy(job) {
  if (job.value === 0) {
    console.log("long job started");
    await sleep(Number(LEASES) * leaseMs);
    console.log("long job outlasted its leases");
    while (!existsSync(RELEASE)) await sleep(50);
  }
  await client.transact([{ topic: "results", value: job.value }], { ack: job });
  console.log("done");
}

if (process.argv.length > 2) {
  const [from, to] = process.argv.slice(2).map(Number);
  await client.produceBatch(
    "jobs",
    Array.from({ length: to - from }, (_, i) => ({ value: from + i, key: String(from + i) })),
  );
} else {
  await client.work("copy", "jobs", copy, { concurrency: 16, leaseMs });
}
