// 400 concurrent produce calls share a key, and each response takes 100 ms.

import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";
import { forward, serve } from "./_proxy.js";

const { SKEIN_URL, NAME = "" } = process.env;
const CALLS = 400;

/**
 * Reports whether the calls went one at a time. It rejects if any fails.
 * @param {string} topic
 * @param {(client: Client, topic: string, n: number) => Promise<unknown>} call
 * @param {import("skeinmq").ClientOptions} [options]
 */
async function burst(topic, call, options) {
  let requests = 0;
  let inFlight = 0;
  let overlapped = false;
  const url = await serve(async (incoming, response) => {
    requests++;
    overlapped ||= inFlight > 0;
    inFlight++;
    const { status, body } = await forward(incoming);
    await sleep(100);
    inFlight--;
    response.writeHead(status).end(body);
  });
  await new Client(SKEIN_URL).createTopic(topic, { partitions: 2 });
  const client = new Client(url, options);
  await Promise.all(Array.from({ length: CALLS }, (_, n) => call(client, topic, n)));
  return !overlapped && requests >= CALLS;
}

const key = "tenant";
const [batches, large] = await Promise.all([
  burst(`${NAME}.batch`, (client, topic, n) =>
    client.produceBatch(topic, [
      { key, value: n },
      { key: `user-${n}`, value: n },
    ]),
  ),
  burst(`${NAME}.large`, (client, topic) => client.produce(topic, "x".repeat(40_000), { key })),
  // Each of these needs its own request, so only their success is compared.
  burst(`${NAME}.fetch`, (client, topic, n) => client.produce(topic, n, { key }), { fetch }),
]);
console.log("all stored; one at a time:", { batches, large });
