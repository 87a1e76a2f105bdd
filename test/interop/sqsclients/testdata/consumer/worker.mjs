// Runs jobs with sqs-consumer. See runJobs in frameworks_test.go for its input and output.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { SQS } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";

const sqs = new SQS(); // the environment has the endpoint, the region and the key

/**
 * @param {string} name
 * @param {Record<string, string>} attributes
 */
async function createQueue(name, attributes) {
  const { QueueUrl } = await sqs.createQueue({ QueueName: name, Attributes: { VisibilityTimeout: "5", ...attributes } });
  return String(QueueUrl);
}

/**
 * @param {string} queueUrl
 * @param {(job: string, message: import("@aws-sdk/client-sqs").Message) => Promise<void>} handle
 */
function consume(queueUrl, handle) {
  const consumer = Consumer.create({
    sqs,
    queueUrl,
    batchSize: queueUrl.endsWith(".fifo") ? 1 : 10, // it runs the messages of a batch concurrently
    visibilityTimeout: 5,
    heartbeatInterval: 1,
    terminateVisibilityTimeout: true,
    messageAttributeNames: ["All"],
    messageSystemAttributeNames: ["ApproximateReceiveCount"],
    async handleMessage(message) {
      await handle(String(message.Body), message);
      return message;
    },
  });
  consumer.on("error", (error) => console.log("error", error.message));
  consumer.start();
}

/** @type {Parameters<typeof consume>[1]} */
async function run(job, message) {
  console.log("started", job);
  const isFirstDelivery = message.Attributes?.ApproximateReceiveCount === "1";
  if (job.startsWith("poison") || (job.startsWith("flaky") && isFirstDelivery)) {
    throw new Error(job);
  }
  if (job.startsWith("slow")) {
    await sleep(2500);
  }
  console.log("done", job, message.MessageAttributes?.origin?.StringValue);
}

const deadUrl = await createQueue("jobs-dead", {});
const { Attributes } = await sqs.getQueueAttributes({ QueueUrl: deadUrl, AttributeNames: ["QueueArn"] });
const redrivePolicy = { deadLetterTargetArn: Attributes?.QueueArn, maxReceiveCount: 4 };
const jobsUrl = await createQueue("jobs", { RedrivePolicy: JSON.stringify(redrivePolicy) });
const fifoUrl = await createQueue("jobs.fifo", { FifoQueue: "true", ContentBasedDeduplication: "true" });

consume(jobsUrl, run);
consume(fifoUrl, run);
consume(deadUrl, async (job, message) => console.log("dead", job, message.MessageAttributes?.origin?.StringValue));

for await (const job of createInterface({ input: process.stdin })) {
  const target = job.startsWith("ordered") ? { QueueUrl: fifoUrl, MessageGroupId: "group" } : { QueueUrl: jobsUrl };
  const request = { ...target, MessageBody: job, MessageAttributes: { origin: { DataType: "String", StringValue: "test" } } };
  for (;;) {
    try {
      await sqs.sendMessage(request);
      break;
    } catch (error) {
      console.log("resending", job, String(error));
      await sleep(200);
    }
  }
}
