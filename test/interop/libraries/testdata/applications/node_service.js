// A web service that stores each order, with a consumer that turns orders into jobs, and a worker.
// It sends the orders to itself. See TestSideBySide.

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { Client } from "skeinmq";

const ORDERS = 2000;
const CUSTOMERS = 20;

const client = new Client(process.env.SKEIN_URL);
for (const topic of ["orders", "emails"]) await client.createTopic(topic, { partitions: 4 });

const server = createServer(async (request, response) => {
  await client.produce("orders", await json(request), { key: request.url });
  response.end();
});
await once(server.listen(0, "127.0.0.1"), "listening");
const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());

async function shop(/** @type {number} */ customer) {
  for (let id = customer; id < ORDERS; id += CUSTOMERS) {
    const response = await fetch(`http://127.0.0.1:${port}/${customer}`, { method: "POST", body: `{"id":${id}}` });
    await response.text();
  }
}

/** @param {import("skeinmq").GroupRecord[]} orders */
async function bill(orders) {
  const emails = orders.map(({ value }) => ({ value }));
  await client.produceBatch("emails", emails);
}

const stop = new AbortController();
const sent = new Set();
let repeated = 0;

/** @param {import("skeinmq").Job<{ id: number }>} email */
function send({ value }) {
  if (sent.has(value.id)) repeated++;
  sent.add(value.id);
  if (sent.size === ORDERS) stop.abort();
}

await Promise.all([
  ...Array.from({ length: CUSTOMERS }, (_, customer) => shop(customer)),
  client.consumeBatches("billing", "orders", bill, { signal: stop.signal }),
  client.work("mailer", "emails", send, { concurrency: 16, signal: stop.signal }),
]);
server.close();

const { user, system } = process.cpuUsage();
const outcome = `${sent.size} emails, ${repeated} repeated`;
console.log(JSON.stringify({ outcome, cpuSeconds: (user + system) / 1e6, memoryBytes: process.memoryUsage.rss() }));
