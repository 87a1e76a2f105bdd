// Produces an order and consumes the topic with KafkaJS.
import { Kafka } from "kafkajs";

const kafka = new Kafka({ brokers: (process.env.KAFKA_BROKERS ?? "127.0.0.1:9092").split(",") });

const producer = kafka.producer();
await producer.connect();
await producer.send({
  topic: "orders",
  messages: [{ key: "customer-7", value: JSON.stringify({ source: "javascript-kafka" }) }],
});
await producer.disconnect();

const consumer = kafka.consumer({ groupId: "javascript-kafka" });
process.once("SIGINT", () => consumer.disconnect());
await consumer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  // KafkaJS commits a message only after this function has returned.
  eachMessage: async ({ message }) => console.log(`${message.key} ${message.value}`),
});
