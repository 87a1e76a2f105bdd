// A worker with a listening port finishes its job at SIGTERM, and then cleans up for seven seconds.

import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "skeinmq";

const { SKEIN_URL, NAME = "" } = process.env;
const server = createServer().listen(0, "127.0.0.1");
const client = new Client(SKEIN_URL);
await client.produce(NAME, 1);
await client.work(NAME, NAME, async () => {
  process.kill(process.pid, "SIGTERM");
  await sleep(200);
  console.log("finished the job");
});
await sleep(7000);
server.close();
console.log("cleaned up");
