// Connections with TLS that go silent while new ones work. Each client runs in virtual time, in a process that
// has the environment of its case. They need no broker.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runProgram } from "./support/programs.js";
import { makeCertificate, serveBehindRelay } from "./support/relay.js";
import { serve } from "./support/servers.js";

const { certFile, cert, key } = makeCertificate();

const SETUP = `
  import assert from "node:assert/strict";
  import http from "node:http";
  import https from "node:https";
  import { mock } from "node:test";
  import { Client } from "skeinmq";
  import { useVirtualTime } from "./clock.js";
  import { serveBehindRelay } from "./relay.js";

  const identity = ${JSON.stringify({ cert, key })};
  const record = { topic: "t", partition: 0, offset: 0, timestamp: 0, key: null, headers: [], value: "7", text: true };
  function respond(request, response) {
    if (request.method === "POST") return response.end('[{"partition":0,"offset":0}]');
    response.writeHead(200, { "Content-Type": "text/event-stream" });
    response.write("data: " + JSON.stringify(record) + "\\n\\n");
  }`;

const routes = {
  directly: "const relay = await serveBehindRelay(identity, respond);",
  "through a proxy from the environment": `
    const relay = await serveBehindRelay(identity, respond);
    http.setGlobalProxyFromEnv({ HTTPS_PROXY: relay.proxyURL });
    process.on("exit", () => assert.ok(relay.tunnels >= 2));`,
  "with a client certificate": `
    const demand = { ca: identity.cert, requestCert: true, rejectUnauthorized: true };
    const relay = await serveBehindRelay({ ...identity, ...demand }, respond);
    Object.assign(https.globalAgent.options, identity);`,
};

for (const [name, route] of Object.entries(routes)) {
  test(`a write and a stream leave their silent connections, ${name}`, async () => {
    const program = `${SETUP}
      ${route}
      useVirtualTime({ mock, after() {} });
      const client = new Client("https://127.0.0.1:" + relay.port);
      const records = client.stream("t");
      const calls = { stream: () => records.next(), produce: () => client.produce("t", 1) };
      for (const [name, call] of Object.entries(calls)) {
        await call();
        await Promise.all([client.produce("a", 1), client.produce("b", 1)]); // leaves idle connections
        relay.silence();
        const timer = setTimeout(() => assert.fail(name + " stays on a silent connection"), 6000);
        await call();
        clearTimeout(timer);
      }
      process.exit();`;
    const { stderr, end } = await runProgram(program, { NODE_EXTRA_CA_CERTS: certFile });
    assert.equal(end, 0, stderr);
  });
}

test("the thread that extends leases uses the proxy from the environment", async () => {
  const extended = Promise.withResolvers();
  const relay = await serveBehindRelay({ cert, key }, (_, response) => response.end(() => extended.resolve("")));
  const program = `
    import { Standby } from "../../dist/standby.js";
    const urls = ["https://127.0.0.1:${relay.port}/extend"];
    new Standby(console.error).set({ from: 0, until: Date.now() + 60_000, urls, intervalMs: 60_000, body: {} });
    await fetch(process.env.DONE_URL);`;
  const DONE_URL = await serve(async (_, response) => response.end(await extended.promise));
  const env = { NODE_EXTRA_CA_CERTS: certFile, NODE_USE_ENV_PROXY: "1", HTTPS_PROXY: relay.proxyURL, DONE_URL };
  const { stderr, end } = await runProgram(program, env);
  assert.equal(end, 0, stderr);
  assert.equal(relay.tunnels, 1);
});
