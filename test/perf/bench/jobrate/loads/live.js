// Usage: node live.js skeinmq|KafkaJS ADDRESS TOPIC
// Follows a topic with a batch handler that takes 100 ms, like a bulk insert, and then prints its records' numbers.

import { setTimeout as sleep } from "node:timers/promises";

const CALL_MS = 100;
const [library, address, topic] = process.argv.slice(2);

/** @param {unknown[]} values */
async function handle(values) {
  await sleep(CALL_MS);
  console.log(JSON.stringify(values.map((value) => /** @type {{ n: number }} */ (value).n)));
}

async function skein() {
  const { Client } = await import("skeinmq");
  await new Client(address).consumeBatches(topic, topic, (records) => handle(records.map(({ value }) => value)));
}

async function kafkaJS() {
  const { Kafka, logLevel } = (await import("kafkajs")).default;
  const consumer = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING }).consumer({ groupId: topic });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachBatch: ({ batch }) => handle(batch.messages.map(({ value }) => JSON.parse(String(value)))) });
}

await (library === "KafkaJS" ? kafkaJS() : skein());
