// Produce an order, and print each order of the topic as a job, over HTTP.

import { Client } from "skeinmq";

const client = new Client(process.env.SKEIN_URL ?? "http://127.0.0.1:9250");
await client.produce("orders", { source: "javascript-http" }, { key: "customer-7" });
await client.declareQueue("javascript-http", "orders", { from: "earliest" }); // other queues read it too
await client.work("javascript-http", "orders", (job) => console.log(job.key, job.value));
