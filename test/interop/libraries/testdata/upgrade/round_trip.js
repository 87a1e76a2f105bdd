// Produces, consumes or works off numbers. See roundTrip.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";

const { SKEIN_URL, TOPIC = "", STOP = "" } = process.env;
const client = new Client(SKEIN_URL);

/** @param {{ value: unknown }} record */
function handle(record) {
  console.log("handled", record.value);
}

if (process.argv[2] === "produce") {
  for (let n = 0; !existsSync(STOP); n++) {
    await client.produce(TOPIC, n, { key: String(n) });
    console.log("stored", n);
    await sleep(20);
  }
} else if (process.argv[2] === "consume") {
  await client.consume(`${TOPIC}-group`, TOPIC, handle);
} else {
  await client.work(`${TOPIC}-queue`, TOPIC, handle, { concurrency: 4, leaseMs: 8000 });
}
