// One service declares a queue over a slow link, while others add their topics and take jobs.

import { Client } from "skeinmq";
import { forward, serve } from "./_proxy.js";

const { NAME = "", SKEIN_URL = "" } = process.env;
const client = new Client(SKEIN_URL);
/** @type {string[]} */
const started = [];

/**
 * @param {string} url
 * @param {string} topic
 */
async function startService(url, topic) {
  await new Client(url).declareQueue(NAME, topic, { maxDeliveries: 9 });
  await client.produce(topic, 1);
  await client.ack(await client.receive(NAME, topic, { waitMs: 20_000 }));
  started.push(topic);
}

// It holds each request for the queue until another service has started.
const slowLink = await serve(async (request, response) => {
  if (request.url?.includes("/queues/")) await startService(SKEIN_URL, `${NAME}.${started.length}`);
  const { status, body } = await forward(request);
  response.writeHead(status, { "Content-Type": status < 400 ? "application/json" : "application/problem+json" });
  response.end(body);
});

await startService(slowLink, `${NAME}.slow`);
const response = await fetch(`${SKEIN_URL}/v1/queues/${NAME}`);
const { topics } = /** @type {{ topics: string[] }} */ (await response.json());
console.log("removed topics:", started.filter((topic) => !topics.includes(topic)).length);
