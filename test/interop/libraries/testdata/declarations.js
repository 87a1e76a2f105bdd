// Declares a queue on each of its arguments at once. See testOldBrokerDeclarations.

import { Client } from "skeinmq";

const [queue, ...topics] = process.argv.slice(2);
const client = new Client(process.env.SKEIN_URL);
const settings = { maxDeliveries: 1, maxPerKey: null, paused: null };

await client.declareTopic(topics[0], { partitions: 1, config: { retentionMs: "1h" } });
await Promise.all(topics.map((topic) => client.declareQueue(queue, topic, settings)));
