// The consumer of consumerPrograms.

import { once } from "node:events";
import { get } from "node:http";
import { Client } from "skeinmq";

const { SKEIN_URL = "", GROUP = "", HANDLER } = process.env;

/** @param {import("skeinmq").GroupRecord} record */
async function handle(record) {
  // fetch would take several times the CPU.
  const [response] = await once(get(`${HANDLER}/${record.partition}/${record.offset}`), "response");
  response.resume();
  if (response.statusCode !== 204) throw new Error(`status ${response.statusCode}`);
}

await new Client(SKEIN_URL.split(",")).consume(GROUP, GROUP, handle, { concurrency: 2 });
