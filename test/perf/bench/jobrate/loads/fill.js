// Usage: node fill.js ADDRESS TOPIC RECORDS
// Produces numbered JSON records of 100 bytes, in batches that take turns among the partitions.

import { randomBytes } from "node:crypto";
import { Client } from "skeinmq";

const PARTITIONS = 12;
const BATCH = 500;
const [address, topic] = process.argv.slice(2);
const records = Number(process.argv[4]);
const client = new Client(address);

/** @param {number} partition */
async function fill(partition) {
  for (let first = partition * BATCH; first < records; first += PARTITIONS * BATCH) {
    const length = Math.min(BATCH, records - first);
    const text = randomBytes(length * 40).toString("hex");
    const messages = Array.from({ length }, (_, i) => ({ value: { n: first + i, pad: text.substr(i * 80, 80) } }));
    await client.produceBatch(topic, messages, { partition });
  }
}

await client.createTopic(topic, { partitions: PARTITIONS });
await Promise.all(Array.from({ length: PARTITIONS }, (_, partition) => fill(partition)));
