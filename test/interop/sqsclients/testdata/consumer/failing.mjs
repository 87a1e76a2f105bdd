// Fails the bad messages of a queue slowly. See runBesideFailures in failing_test.go.
import { setTimeout as sleep } from "node:timers/promises";
import { Consumer } from "sqs-consumer";

const queueUrl = String(process.argv[2]);
const batchSize = Number(process.argv[3]);

Consumer.create({
  queueUrl,
  batchSize,
  async handleMessage(message) {
    if (message.Body?.startsWith("bad")) {
      await sleep(120 * batchSize);
      throw new Error(message.Body);
    }
    console.log("done", message.Body);
    return message;
  },
}).start();
