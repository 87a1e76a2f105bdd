// A mail service that sets no option. See second_month_test.go for its arguments.

import { existsSync } from "node:fs";
import { Client } from "skeinmq";

const { SKEIN_URL, TOPIC = "", OUTAGE = "" } = process.env;
const client = new Client(SKEIN_URL, { auth: { user: "shop", password: "password" } });

/** @param {import("skeinmq").Job<{ mail: string }>} job */
function send(job) {
  if (existsSync(OUTAGE)) {
    console.log(`failed ${job.value.mail}`);
    throw new Error("the mail server is down");
  }
  console.log(`sent ${job.value.mail}`);
}

const [command, name, count, delay] = process.argv.slice(2);
if (command === "work") {
  await client.work(name, TOPIC, send);
} else {
  const delayMs = Number(delay) * 1000 || undefined;
  for (let i = 0; i < Number(count); i++) {
    await client.produce(TOPIC, { mail: `${name}-${i}` }, { key: `customer-${i}`, delayMs });
  }
}
