// Produce an order, and print each order of the topic as a job, over HTTP.

import { Client, NotWritten } from "skeinmq";

const client = new Client(process.env.SKEIN_URL ?? "http://127.0.0.1:9250");
try {
  // murmur2 puts a key in the same partition as Kafka clients do.
  await client.createTopic("orders", { config: { partitioner: "murmur2" } });
} catch (error) {
  if (!(error instanceof NotWritten && error.status === 409)) throw error; // 409: it has another partitioner
}
await client.produce("orders", { source: "javascript-http" }, { key: "customer-7" });
await client.declareQueue("javascript-http", "orders", { from: "earliest" }); // other queues read it too
await client.work("javascript-http", "orders", (job) => console.log(job.key, job.value));
