// A worker keeps running while its broker restarts without its data.

import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "skeinmq";

const { BROKER = "", FREE_HOST, NAME = "" } = process.env;
const jobs = new EventEmitter();
const stop = new AbortController();
const warn = (/** @type {string} */ text) => text.includes("waiting until it is back") && jobs.emit("job", "nothing");
const client = new Client(`http://${FREE_HOST}:9250`, { warn, timeoutMs: 120_000 });
let working;

for (const cluster of ["first", "second"]) {
  const dir = mkdtempSync(join(tmpdir(), "data-"));
  const flags = [`--brokers=${FREE_HOST}`, "--ordinal=0", `--bind=${FREE_HOST}`, `--data-dir=${dir}`];
  const broker = spawn(BROKER, ["serve", ...flags], { env: {}, stdio: "ignore" });
  process.on("exit", () => broker.kill("SIGKILL"));
  const handled = once(jobs, "job");
  await client.produce(NAME, cluster);
  working ??= client.work(NAME, NAME, (job) => jobs.emit("job", job.value), { signal: stop.signal });
  console.log("handled", ...(await handled));
  if (cluster === "second") {
    stop.abort();
    await working;
  }
  broker.kill("SIGKILL");
  await once(broker, "exit");
}
