// Tests the package's own HTTP connections against node:http, and that they bypass no change to node:http.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { createServer } from "node:net";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { Client } from "skeinmq";
import { client as secured } from "./support/cluster.js";

const JOB_ID = "ü:0:7";
const BODY = JSON.stringify({ jobId: JOB_ID });
const OK = "HTTP/1.1 200 OK\r\n";
const LENGTH = `Content-Length: ${Buffer.byteLength(BODY)}\r\n`;
const CHUNKED = "Transfer-Encoding: chunked\r\n";
const ZIPPED = gzipSync(BODY);
const CHUNKS = `1;name=value\r\n{\r\n${(Buffer.byteLength(BODY) - 1).toString(16)}\r\n${BODY.slice(1)}\r\n`;

/**
 * Starts a server that gives each request the same bytes.
 * @param {import("node:test").TestContext} t
 * @param {{ bytes: string | Buffer, ends?: boolean }} response
 * @param {boolean} trickles Whether it sends one byte at a time.
 */
async function serve(t, { bytes, ends }, trickles = false) {
  const seen = { url: "", connections: 0, requests: /** @type {string[]} */ ([]) };
  const server = createServer({ noDelay: true }, (socket) => {
    seen.connections++;
    t.after(() => socket.destroy());
    socket.on("error", () => {});
    socket.on("data", async (request) => {
      seen.requests.push(request.toString("latin1"));
      const whole = Buffer.from(bytes);
      for (const part of trickles ? Array.from(whole, (byte) => Buffer.of(byte)) : [whole]) {
        socket.write(part);
        await setImmediate();
      }
      if (ends) socket.end();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  seen.url = `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
  return seen;
}

/** node:http names the default, and the package's own connections do not. */
function transportOf(/** @type {string | undefined} */ request) {
  return /^connection:/im.test(request ?? "") ? "node:http" : "socket";
}

/** Makes a call that is not repeated, and returns its result or the name of its error. */
function call(/** @type {string} */ url) {
  return new Client(url).runSchedule("daily").catch((/** @type {Error} */ error) => error.name);
}

const UNKNOWN = "OutcomeUnknown";

/** connections is how many of them two calls take. */
const responses = [
  { name: "a length", bytes: `${OK}${LENGTH}\r\n${BODY}`, want: JOB_ID, connections: 1 },
  { name: "chunks", bytes: `${OK}${CHUNKED}\r\n${CHUNKS}0\r\n\r\n`, want: JOB_ID, connections: 1 },
  { name: "a trailer", bytes: `${OK}${CHUNKED}\r\n${CHUNKS}0\r\nA: b\r\n\r\n`, want: JOB_ID, connections: 1 },
  {
    name: "gzip",
    bytes: Buffer.concat([
      Buffer.from(`${OK}content-encoding:gzip\r\ncontent-length:${ZIPPED.length} \r\n\r\n`),
      ZIPPED,
    ]),
    want: JOB_ID,
    connections: 1,
  },
  {
    name: "early hints",
    bytes: `HTTP/1.1 103 Early Hints\r\nContent-Encoding: gzip\r\n\r\n${OK}${LENGTH}\r\n${BODY}`,
    want: JOB_ID,
    connections: 1,
  },
  { name: "an empty error", bytes: "HTTP/1.1 403 No\r\nContent-Length: 0\r\n\r\n", want: "NotWritten", connections: 1 },
  { name: "Connection: close", bytes: `${OK}Connection: Close\r\n${LENGTH}\r\n${BODY}`, want: JOB_ID },
  { name: "a short Keep-Alive", bytes: `${OK}Keep-Alive: timeout=1\r\n${LENGTH}\r\n${BODY}`, want: JOB_ID },
  { name: "HTTP/1.0", bytes: `HTTP/1.0 200 OK\r\n${LENGTH}\r\n${BODY}`, want: JOB_ID },
  { name: "no length", bytes: `${OK}\r\n${BODY}`, ends: true, want: JOB_ID },
  { name: "no bytes", bytes: "", ends: true, want: UNKNOWN },
  { name: "a cut head", bytes: OK, ends: true, want: UNKNOWN },
  { name: "a cut body", bytes: `${OK}Content-Length: 99\r\n\r\n${BODY}`, ends: true, want: UNKNOWN },
  { name: "no last chunk", bytes: `${OK}${CHUNKED}\r\n${CHUNKS}`, ends: true, want: UNKNOWN },
  { name: "a long chunk", bytes: `${OK}${CHUNKED}\r\n1\r\n${BODY}\r\n0\r\n\r\n`, want: UNKNOWN },
  { name: "a bad chunk size", bytes: `${OK}${CHUNKED}\r\n-1\r\n`, want: UNKNOWN },
  { name: "two lengths", bytes: `${OK}${LENGTH}Content-Length: 1\r\n\r\n${BODY}`, want: UNKNOWN },
  { name: "a length and chunks", bytes: `${OK}${LENGTH}${CHUNKED}\r\n${CHUNKS}0\r\n\r\n`, want: UNKNOWN },
  { name: "a header without a name", bytes: `${OK}nothing\r\n${LENGTH}\r\n${BODY}`, want: UNKNOWN },
  { name: "an endless header", bytes: `${OK}A: ${"a".repeat(17 << 10)}`, want: UNKNOWN, large: true },
  { name: "another protocol", bytes: "SSH-2.0\r\n", want: UNKNOWN },
];

for (const transport of ["socket", "node:http"]) {
  for (const response of responses) {
    test(`${transport} reads a response with ${response.name}`, async (t) => {
      if (transport === "node:http") t.mock.method(http, "request");
      for (const trickles of response.large ? [false] : [false, true]) {
        const server = await serve(t, response, trickles);
        assert.equal(await call(server.url), response.want);
        await setImmediate(); // node:http frees a connection after the response
        assert.equal(await call(server.url), response.want);
        assert.equal(server.connections, response.connections ?? 2);
        assert.deepEqual(server.requests.map(transportOf), [transport, transport]);
      }
    });
  }
}

test("bytes after a response are not taken for the next one", async (t) => {
  const server = await serve(t, { bytes: `${OK}${LENGTH}\r\n${BODY}HTTP/1.1 403 No\r\nContent-Length: 0\r\n\r\n` });
  assert.equal(await call(server.url), JOB_ID);
  assert.equal(await call(server.url), JOB_ID);
  assert.equal(server.connections, 2);
});

test("a socket sends the same request as node:http", async (t) => {
  const server = await serve(t, { bytes: "HTTP/1.1 403 No\r\nContent-Length: 0\r\n\r\n" });
  const client = new Client(`${server.url}/prefix`, { token: "secret" });
  const send = async () => {
    await assert.rejects(client.produce("a b", "ü\u{1f600}\ud800", { idempotencyKey: "k", partition: 1 }));
    await assert.rejects(client.runSchedule("daily"));
    await assert.rejects(client.getSchedule("daily"));
    await assert.rejects(client.deleteSchedule("daily"));
    const lines = server.requests.splice(0).map((request) => request.split("\r\n").sort());
    return lines.map((request) => request.filter((line) => line !== "Connection: keep-alive"));
  };
  const direct = await send();
  t.mock.method(http, "request");
  assert.deepEqual(direct, await send());
});

test("a broker with TLS is reached without node:https", async () => {
  await secured.produce("ts.transport", 1);
  assert.deepEqual({ ...https.globalAgent.sockets, ...https.globalAgent.freeSockets }, {});
});

/** Programs that change node:http before they import the package. */
const changes = {
  "a wrapped request":
    "const original = http.request; http.request = function request(...a) { return original(...a); };",
  "a proxied request": "http.request = new Proxy(http.request, {});",
  "an agent of another class": "http.globalAgent = new (class extends http.Agent {})({ keepAlive: true });",
  "an agent without keep-alive": "http.globalAgent = new http.Agent();",
  "an agent's option": "http.globalAgent.options.localAddress = '127.0.0.1';",
  "a limit on sockets": "http.globalAgent.maxSockets = 2;",
  "a wrapped addRequest": "wrap(http.Agent.prototype, 'addRequest');",
  "a wrapped createConnection": "wrap(http.globalAgent, 'createConnection');",
  "a wrapped end": "wrap(http.ClientRequest.prototype, 'end');",
  "a wrapped inherited end": "wrap(http.OutgoingMessage.prototype, 'end');",
  "a wrapped createSocket": "wrap(http.Agent.prototype, 'createSocket');",
  "a wrapped onSocket": "wrap(http.ClientRequest.prototype, 'onSocket');",
  "a wrapped emit": "wrap(http.ClientRequest.prototype, 'emit');",
  "another header limit": "Object.defineProperty(http, 'maxHeaderSize', { value: 65536 });",
  "a subscriber": "(await import('node:diagnostics_channel')).subscribe('http.client.request.start', () => {});",
};

for (const [name, change] of Object.entries({ "no change": "", ...changes })) {
  test(`the transport with ${name}`, async (t) => {
    const server = await serve(t, { bytes: `${OK}${LENGTH}\r\n${BODY}` });
    const program = `
      import http from "node:http";
      const wrap = (owner, name) => {
        const original = owner[name];
        owner[name] = function (...args) { return original.apply(this, args); };
      };
      ${change}
      const { Client } = await import("skeinmq");
      await new Client("${server.url}").runSchedule("daily");
      console.log(process.getActiveResourcesInfo().join());`;
    const cwd = new URL(".", import.meta.url); // where the package resolves
    const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { cwd });
    assert.deepEqual(server.requests.map(transportOf), [change ? "node:http" : "socket"]);
    if (!change) assert.doesNotMatch(stdout, /TCP|Timeout/, "an idle connection keeps the process alive");
  });
}
