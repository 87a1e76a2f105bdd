// Tests that the TypeScript package honors changes to the global fetch. They need no broker.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { promisify } from "node:util";

const SET_AGENT = `
  new Headers();
  const key = Symbol.for("undici.globalDispatcher.2");
  globalThis[key] = new (class ProxyAgent extends globalThis[key].constructor {})();`;
const SET_ENV_AGENT = SET_AGENT.replace("ProxyAgent", "EnvHttpProxyAgent");
const USE_ENV_PROXY = `
  const { setGlobalProxyFromEnv } = await import("node:http");
  setGlobalProxyFromEnv({ HTTP_PROXY: "http://127.0.0.1:1", NO_PROXY: "127.0.0.1" });`;
// undici's compose returns such a proxy of the agent.
const INTERCEPT = `
  new Headers();
  const key = Symbol.for("undici.globalDispatcher.2");
  const agent = globalThis[key];
  const dispatch = (options, handler) => agent.dispatch(options, handler);
  globalThis[key] = new Proxy(agent, { get: (target, name) => (name === "dispatch" ? dispatch : target[name]) });`;
const WRAP_FETCH = `
  const original = fetch;
  globalThis.fetch = function fetch(url, init) { return original(url, init); };`;

const cases = [
  { name: "the default dispatcher", later: "new Headers();", want: ["http", "http"] },
  { name: "a dispatcher set before the import", before: SET_AGENT, want: ["fetch", "fetch"] },
  { name: "a dispatcher set later", later: SET_AGENT, want: ["http", "fetch"] },
  { name: "Node's proxy from the environment", later: USE_ENV_PROXY, want: ["http", "http"] },
  { name: "such a proxy only for fetch", later: SET_ENV_AGENT, want: ["http", "fetch"] },
  { name: "an interceptor set later", later: INTERCEPT, want: ["http", "fetch"] },
  { name: "a fetch that is passed", options: "{ fetch }", want: ["fetch", "fetch"] },
  { name: "a fetch replaced later", later: WRAP_FETCH, want: ["http", "fetch"] },
];

for (const { name, before = "", later = "", options = "{}", want } of cases) {
  test(`the transport with ${name}`, async (t) => {
    /** @type {string[]} */
    const transports = [];
    const server = createServer((request, response) => {
      transports.push(request.headers["sec-fetch-mode"] ? "fetch" : "http");
      response.end('[{"partition":0,"offset":0}]');
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close());
    const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
    const program = `
      ${before}
      const { Client } = await import("skeinmq");
      const client = new Client("http://127.0.0.1:${port}", ${options});
      await client.produce("orders", 1);
      ${later}
      await client.produce("orders", 2);`;
    const cwd = new URL(".", import.meta.url); // where the package resolves
    await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { cwd });
    assert.deepEqual(transports, want);
  });
}
