// Tests what the package makes of unusual responses, and that mocks, tracing and agents of node:http see its requests.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { Client } from "skeinmq";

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
  const seen = { url: "", connections: 0 };
  const server = createServer({ noDelay: true }, (socket) => {
    seen.connections++;
    t.after(() => socket.destroy());
    socket.on("error", () => {});
    socket.on("data", async () => {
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

/** Makes a call that is not repeated, and returns its result or the name of its error. */
function call(/** @type {string} */ url) {
  return new Client(url).runSchedule("daily").catch((/** @type {Error} */ error) => error.name);
}

const UNKNOWN = "OutcomeUnknown";

/** connections is how many of them two calls take. */
const responses = [
  { name: "a length", bytes: `${OK}${LENGTH}\r\n${BODY}`, want: JOB_ID, connections: 1 },
  { name: "chunks", bytes: `${OK}${CHUNKED}\r\n${CHUNKS}0\r\n\r\n`, want: JOB_ID, connections: 1 },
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
  { name: "broken gzip", bytes: `${OK}Content-Encoding: gzip\r\n${LENGTH}\r\n${BODY}`, want: UNKNOWN, connections: 1 },
  { name: "an empty error", bytes: "HTTP/1.1 403 No\r\nContent-Length: 0\r\n\r\n", want: "NotWritten", connections: 1 },
  { name: "no length", bytes: `${OK}\r\n${BODY}`, ends: true, want: JOB_ID },
  { name: "no bytes", bytes: "", ends: true, want: UNKNOWN },
  { name: "a cut head", bytes: OK, ends: true, want: UNKNOWN },
  { name: "a cut body", bytes: `${OK}Content-Length: 99\r\n\r\n${BODY}`, ends: true, want: UNKNOWN },
  { name: "no last chunk", bytes: `${OK}${CHUNKED}\r\n${CHUNKS}`, ends: true, want: UNKNOWN },
  { name: "another protocol", bytes: "SSH-2.0\r\n", want: UNKNOWN },
];

for (const response of responses) {
  test(`a response with ${response.name}`, async (t) => {
    for (const trickles of [false, true]) {
      const server = await serve(t, response, trickles);
      assert.equal(await call(server.url), response.want);
      assert.equal(await call(server.url), response.want);
      assert.equal(server.connections, response.connections ?? 2);
    }
  });
}

/** Each installs something that calls see for a request. */
const observers = {
  "a mock": "const original = http.request; http.request = (...args) => (see(), original(...args));",
  "a proxy's agent": `http.globalAgent = new (class extends http.Agent {
    createConnection(...args) { see(); return super.createConnection(...args); }
  })({ keepAlive: true });`,
  "a tracer": "(await import('node:diagnostics_channel')).subscribe('http.client.request.start', see);",
};

for (const [name, install] of Object.entries(observers)) {
  test(`${name} of node:http sees a request`, async (t) => {
    const server = await serve(t, { bytes: `${OK}${LENGTH}\r\n${BODY}` });
    const program = `
      import http from "node:http";
      const { Client } = await import("skeinmq");
      const see = () => console.log("seen");
      ${install}
      await new Client("${server.url}").runSchedule("daily");
      console.log(process.getActiveResourcesInfo().join());`;
    const cwd = new URL(".", import.meta.url); // where the package resolves
    const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { cwd });
    assert.match(stdout, /^seen$/m);
    assert.doesNotMatch(stdout, /TCP|Timeout/, "an idle connection keeps the process alive");
  });
}
