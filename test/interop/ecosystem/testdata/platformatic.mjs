// Copies one topic to another with @platformatic/kafka. It exits if the stream fails or ends.
import { Consumer, Producer } from "@platformatic/kafka";

const [brokers, input, output] = process.argv.slice(2);
const options = { clientId: "copy", bootstrapBrokers: brokers.split(",") };
const consumer = new Consumer({ ...options, groupId: "copy" });
const producer = new Producer(options);

for await (const { key, value } of await consumer.consume({ topics: [input], mode: "earliest" })) {
  await producer.send({ messages: [{ topic: output, key, value }] });
}
throw new Error("the stream ended");
