// Usage: node drain.js skeinmq|KafkaJS ADDRESS GROUP TOPIC RECORDS
// Consumes the records of fill.js with an async handler that reads each parsed value. A Kafka client's
// time starts when it has joined its group, which leaves out the wait for other members.

import assert from "node:assert/strict";

const [library, address, group, topic] = process.argv.slice(2);
const records = Number(process.argv[6]);

let began = 0;
let cpu = process.cpuUsage();
let count = 0;
let sum = 0;

function startClock() {
  began = performance.now();
  cpu = process.cpuUsage();
}

/** @param {unknown} value */
function handle(value) {
  count++;
  sum += /** @type {{ n: number }} */ (value).n;
  if (count === records) process.nextTick(report); // a library would catch the handler's exception
}

function report() {
  const rate = (records * 1000) / (performance.now() - began);
  const { user, system } = process.cpuUsage(cpu);
  assert.equal(sum, (records * (records - 1)) / 2, "records were skipped or repeated");
  const peakMiB = process.resourceUsage().maxRSS / 1024;
  console.log(JSON.stringify({ rate, micros: (user + system) / records, peakMiB }));
  process.exit(0);
}

async function skein() {
  const { Client } = await import("skeinmq");
  startClock();
  await new Client(address).consume(group, topic, async (record) => handle(record.value));
}

async function kafkaJS() {
  const { Kafka, logLevel } = (await import("kafkajs")).default;
  const consumer = new Kafka({ brokers: [address], logLevel: logLevel.ERROR }).consumer({ groupId: group });
  consumer.on(consumer.events.GROUP_JOIN, startClock);
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => handle(JSON.parse(String(message.value))) });
}

await (library === "KafkaJS" ? kafkaJS() : skein());
