// The consumer of consumerPrograms.

import { once } from "node:events";
import { get } from "node:http";
import { Client } from "skeinmq";

const { SKEIN_URL = "", GROUP = "", TOPICS = "", HANDLER, BATCHES } = process.env;

/** @param {readonly import("skeinmq").GroupRecord[]} records */
async function handleBatch(records) {
  const [first] = records;
  const offsets = records.map((record) => record.offset).join(",");
  // fetch would take several times the CPU.
  const request = get(`${HANDLER}/${first?.topic}/${first?.partition}/${offsets}`);
  const [response] = await once(request, "response");
  response.resume();
  if (response.statusCode !== 204) throw new Error(`status ${response.statusCode}`);
}

const client = new Client(SKEIN_URL.split(","));
const topics = TOPICS.split(",");
if (BATCHES) {
  await client.consumeBatches(GROUP, topics, handleBatch, { concurrency: 2 });
} else {
  await client.consume(GROUP, topics, (record) => handleBatch([record]), { concurrency: 2 });
}
