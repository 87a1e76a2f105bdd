// After SIGTERM, a program with a listening server ends, but not before the code that follows work.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { runProgram } from "./support/programs.js";
import { serve } from "./support/servers.js";

const url = await serve(async (request, response) => {
  await sleep(request.url === "/slow" ? 7000 : 50);
  if (request.method === "GET") response.end('{"topics":["t"],"lease":"30s"}');
  else response.writeHead(204).end();
});

const cleanUps = {
  nothing: "await working; done();",
  "a series of waits": "await working; for (let i = 0; i < 7; i++) await sleep(1000); done();",
  "a callback": "await working; setTimeout(done, 7000);",
  "a request": `await working; await fetch("${url}/slow"); done();`,
  "an earlier promise": "await working; await earlier; done();",
  "a chain": "working.then(() => sleep(1)).then(() => earlier).then(done);",
  "in an outer function": "await (async () => { await working; await sleep(1); })(); await earlier; done();",
};

describe("the clean-up", { concurrency: true }, () => {
  for (const [name, cleanUp] of Object.entries(cleanUps)) {
    test(`is ${name}`, async () => {
      const { stdout, stderr, end } = await runProgram(`
        import { createServer } from "node:http";
        import { setTimeout as sleep } from "node:timers/promises";
        import { Client } from "skeinmq";
        const done = () => console.log("done");
        const earlier = sleep(8000);
        createServer().listen(0, "127.0.0.1");
        (async () => { for (;;) await sleep(500); })();
        const working = new Client("${url}").work("q", "t", () => {});
        process.kill(process.pid, "SIGTERM");
        ${cleanUp}`);
      assert.deepEqual([stdout, end], ["done\n", "SIGTERM"], stderr);
    });
  }
});
