// The consumer of consumerPrograms.

import { once } from "node:events";
import { get } from "node:http";
import { Client, DeadLetter, Skip } from "skeinmq";

const { SKEIN_URL = "", GROUP = "", TOPICS = "", HANDLER, HANDLER_TIMEOUT, BATCHES, BATCH_WAIT = 0 } = process.env;

/** @param {readonly import("skeinmq").GroupRecord[]} records */
async function handleBatch(records) {
  const [first] = records;
  const offsets = records.map((record) => record.offset).join(",");
  // fetch would take several times the CPU.
  const request = get(`${HANDLER}/${first?.topic}/${first?.partition}/${offsets}`);
  const [response] = await once(request, "response");
  response.resume();
  if (response.statusCode === 410) throw new Skip("gone");
  if (response.statusCode === 422) throw new DeadLetter("invalid");
  if (response.statusCode !== 204) throw new Error(`status ${response.statusCode}`);
}

const client = new Client(SKEIN_URL.split(","));
const topics = TOPICS.split(",");
const options = { concurrency: 2, handlerTimeoutMs: Number(HANDLER_TIMEOUT ?? Infinity) * 1000 };
if (BATCHES) {
  await client.consumeBatches(GROUP, topics, handleBatch, { ...options, maxWaitMs: Number(BATCH_WAIT) * 1000 });
} else {
  await client.consume(GROUP, topics, (record) => handleBatch([record]), options);
}
