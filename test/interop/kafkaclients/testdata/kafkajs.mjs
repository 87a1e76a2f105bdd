// Drives KafkaJS with default settings. See client in ../clients_test.go.
import { text } from "node:stream/consumers";
import kafkajs from "kafkajs";

const [command, broker, topic, ...args] = process.argv.slice(2);
Object.assign(console, { info: console.error }); // keeps the client's log out of the records
const kafka = new kafkajs.Kafka({ brokers: [broker] });

async function readMessages() {
  const lines = (await text(process.stdin)).trimEnd().split("\n");
  return lines.map((line) => line.split("\t")).map(([key, value]) => ({ key, value }));
}

if (command === "produce") {
  const messages = await readMessages();
  const compression = kafkajs.CompressionTypes[args[0] === "gzip" ? "GZIP" : "None"];
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages, compression });
  await producer.disconnect();
} else if (command === "consume") {
  let remaining = Number(args[1]);
  const consumer = kafka.consumer({ groupId: args[0] });
  consumer.on(consumer.events.END_BATCH_PROCESS, () => remaining === 0 && consumer.disconnect());
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message }) => {
      console.log(`${message.key}\t${message.value}`);
      remaining--;
    },
  });
} else if (command === "transact") {
  const producer = kafka.producer({ transactionalId: topic });
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic, messages: await readMessages() });
  await transaction.commit();
  await producer.disconnect();
}
