// A server with TLS behind a relay, whose connections can go silent. None of them keeps a test's process alive.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer as createProxy } from "node:http";
import { createSecureServer } from "node:http2";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** @import { Http2ServerRequest, Http2ServerResponse } from "node:http2" */
/** @import { AddressInfo, Server } from "node:net" */
/** @import { Duplex } from "node:stream" */

/** Returns a self-signed certificate for 127.0.0.1 and broker.test, with its key. */
export function makeCertificate() {
  const dir = mkdtempSync(join(tmpdir(), "skeinmq-test-"));
  const [certFile, keyFile] = [join(dir, "tls.crt"), join(dir, "tls.key")];
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker";
  const names = ["-addext", "subjectAltName=IP:127.0.0.1,DNS:broker.test"];
  execFileSync("openssl", [...request.split(" "), ...names, "-keyout", keyFile, "-out", certFile], { stdio: "pipe" });
  process.on("exit", () => rmSync(dir, { recursive: true }));
  return { certFile, cert: readFileSync(certFile, "utf8"), key: readFileSync(keyFile, "utf8") };
}

/**
 * Returns the port of a server.
 * @param {Server} server
 */
async function listen(server) {
  server.on("connection", (socket) => socket.unref().on("error", () => {}));
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return /** @type {AddressInfo} */ (server.address()).port;
}

/**
 * Starts a server that offers HTTP/2, as a broker does, and a relay to it.
 * @param {import("node:http2").SecureServerOptions} tls
 * @param {(request: Http2ServerRequest, response: Http2ServerResponse) => unknown} handler
 * @param {number} [delayMs] How long the relay holds a new connection, and so its handshake.
 */
export async function serveBehindRelay(tls, handler, delayMs = 0) {
  const serverPort = await listen(createSecureServer({ ...tls, allowHTTP1: true }, handler));
  /** @type {Duplex[]} */
  const sockets = [];

  function forward(/** @type {Duplex} */ client) {
    const server = connect(serverPort, "127.0.0.1").unref();
    server.on("error", () => {});
    client.pipe(server).pipe(client);
    sockets.push(client, server);
  }

  const proxy = createProxy().on("connect", (_, client) => {
    relay.tunnels++;
    client.write("HTTP/1.1 200 OK\r\n\r\n");
    forward(client);
  });
  const direct = createServer((client) => setTimeout(() => forward(client), delayMs));
  const relay = {
    port: await listen(direct),
    /** It connects every tunnel to the server. */
    proxyURL: `http://127.0.0.1:${await listen(proxy)}`,
    tunnels: 0,
    /** Stops forwarding on the open connections, and leaves them open. New ones work. */
    silence() {
      for (const socket of sockets) socket.unpipe();
    },
  };
  return relay;
}
