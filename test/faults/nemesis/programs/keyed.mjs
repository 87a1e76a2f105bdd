// Writes and consumes numbered keys with the TypeScript library. See ../growth.py.
import { once } from "node:events";
import { argv, stdin, stdout } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";

const WRITE_INTERVAL_MS = 250;
const HANDLING_MS = 10;

const [urls, topic, ...keys] = argv.slice(2);
const client = new Client(urls.split(","), { timeoutMs: 240_000 });

/** @param {string} key */
async function write(key) {
  for (let n = 1; ; n++) {
    await client.produce(topic, n, { key });
    stdout.write(`wrote ${key} ${n}\n`);
    await sleep(WRITE_INTERVAL_MS - (Date.now() % WRITE_INTERVAL_MS));
  }
}

/** @param {{ key?: unknown, value: unknown }} record */
async function handle({ key, value }) {
  stdout.write(`read ${key} ${value}\n`);
  await sleep(HANDLING_MS);
}

async function consume() {
  await once(stdin, "data");
  await client.consume("TypeScript", topic, handle, { concurrency: 4 });
}

await Promise.all([...keys.map(write), consume()]);
