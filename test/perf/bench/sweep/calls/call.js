// Makes one call of the sweep's plan, and prints its CPU time. libraries.go describes the calls.

import { once } from "node:events";
import { Client } from "skeinmq";

const client = new Client(String(process.env.SKEIN_BROKER), { token: process.env.SKEIN_TOKEN });
const stop = new AbortController();
const { signal } = stop;

/** @type {Record<string, (...args: string[]) => Promise<unknown>>} */
const calls = {
  wait: (queue, id) => client.waitJob(queue, id),

  async stream(topic, from) {
    for await (const record of client.stream(topic, { from })) {
      if (record.value === "needle") return;
    }
  },

  batches(group, topic) {
    /** @param {{ value: unknown }[]} records */
    function handle(records) {
      if (records.some((record) => record.value === "needle")) stop.abort();
    }
    return client.consumeBatches(group, topic, handle, { maxWaitMs: 100, signal });
  },

  work: (queue, topic) => client.work(queue, topic, () => stop.abort(), { signal }),

  async output(queue, topic, outputTopic) {
    const [job] = await client.receive(queue, topic, { waitMs: 10_000 });
    const text = await client.openOutput(outputTopic, job);
    await text.write("piece");
    await text.commit();
  },
};

console.log("ready");
const [line] = await once(process.stdin, "data");
const [name, ...args] = String(line).trim().split(" ");
const began = process.cpuUsage();
await calls[name](...args);
const { user, system } = process.cpuUsage(began);
console.log(`${user + system}us`);
