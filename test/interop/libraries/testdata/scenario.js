// The TypeScript worker. See workerPrograms.

import { existsSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { onExit } from "signal-exit";
import { Client, Postpone } from "skeinmq";

const { SKEIN_URL, QUEUE = "", GATE = "", CONCURRENCY, JOB_TIMEOUT, STOP_TIMEOUT, SERVE, SIGNAL_EXIT } = process.env;
const topics = process.env.TOPICS?.split(",") ?? QUEUE;

/** @type {import("skeinmq").Handler<string, import("skeinmq").LeasedJob<string>>} */
async function handle(job, signal) {
  if (SIGNAL_EXIT) onExit(() => {}); // as execa does for a child
  signal.addEventListener("abort", () => console.log("handler canceled"));
  console.log("start", job.text, job.receipt, job.id);
  switch (job.text) {
    case "slow":
      return sleep(1000);
    case "fail":
    case "panic":
      throw new Error("out of paper");
    case "crash":
      await sleep(200);
      return process.exit(137);
    case "hang":
      return new Promise(() => {});
    case "linger":
      return sleep(3_600_000); // ignores the signal, and keeps the event loop alive
    case "wait":
      while (!existsSync(GATE)) await sleep(50, undefined, { signal });
      return;
    case "block":
      while (!existsSync(GATE)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
      return;
    case "compute":
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
      return sleep(200);
    case "postpone":
      if (!existsSync(GATE)) throw new Postpone(50);
  }
}

if (SERVE) createServer().listen(0, "127.0.0.1");
await new Client(SKEIN_URL).work(QUEUE, topics, handle, {
  concurrency: Number(CONCURRENCY),
  jobTimeoutMs: Number(JOB_TIMEOUT) * 1000,
  stopTimeoutMs: Number(STOP_TIMEOUT) * 1000,
});
