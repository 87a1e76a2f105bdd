// Uses the TypeScript library at a steady rate. See ../libraries.py.
import { argv, stdout } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";

const INTERVAL_MS = 1500;

/** Writes at the same moment share requests, which keeps the load low. */
const tick = () => sleep(INTERVAL_MS - (Date.now() % INTERVAL_MS));

const [urls, topic, partitionCount] = argv.slice(2);
const client = new Client(urls.split(","));

/**
 * @param {string} operation
 * @param {{ partition: number, value: unknown }} record
 */
function report(operation, { partition, value }) {
  const { id } = /** @type {{ id?: string }} */ (value); // ballast has none
  if (id) stdout.write(`${operation} ${partition} ${id}\n`);
}

/** @param {number} partition */
async function write(partition) {
  for (let n = 0; ; n++) {
    const value = { id: `${partition}-${n}` };
    await client.produce(topic, value, { partition });
    report("writes", { partition, value });
    await tick();
  }
}

async function transact() {
  for (let n = 0; ; n++) {
    const value = { id: `transaction-${n}` };
    await client.transact([{ topic, value, key: String(n) }]);
    report("transactions", { partition: 0, value });
    await tick();
  }
}

/** @param {number} partition */
async function read(partition) {
  for await (const record of client.follow(topic, partition, { offset: 0 })) report("reads", record);
}

async function stream() {
  for await (const record of client.stream(topic, { from: "earliest" })) report("streams", record);
}

const partitions = [...Array(Number(partitionCount)).keys()];
await Promise.all([
  ...partitions.map(write),
  ...partitions.map(read),
  transact(),
  stream(),
  client.work(topic, topic, (job) => report("jobs", job), { concurrency: 32 }),
]);
