// Servers that stand in for a broker, or in front of one. None of them keeps a test's process alive.

import { once } from "node:events";
import { createServer } from "node:http";
import { request as requestTLS } from "node:https";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** @import { IncomingMessage, ServerResponse } from "node:http" */

/**
 * Starts an HTTP server, and returns its URL. If the handler fails, the connection is closed.
 * @param {(request: IncomingMessage, response: ServerResponse, body: Buffer) => unknown} handler
 */
export async function serve(handler) {
  const server = createServer(async (request, response) => {
    try {
      await handler(request, response, await buffer(request));
    } catch {
      response.destroy();
    }
  });
  server.on("connection", (socket) => socket.unref());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return `http://127.0.0.1:${port}`;
}

/**
 * Responds with a broker's error.
 * @param {ServerResponse} response
 * @param {number} status
 */
export function reject(response, status) {
  response.writeHead(status, { "Content-Type": "application/problem+json" });
  response.end(JSON.stringify({ status, detail: "scripted" }));
}

/**
 * Sends a request on to a broker, and returns its whole response.
 * @param {string} url
 * @param {IncomingMessage} request
 * @param {Buffer} body
 */
export async function forward(url, { method, headers }, body) {
  const [incoming] = await once(requestTLS(url, { method, headers }).end(body), "response");
  return { status: incoming.statusCode, headers: incoming.headers, body: await buffer(incoming) };
}

/**
 * Returns the URL of a proxy. The path /STEP,STEP/v1/... scripts the requests with that prefix, and
 * the last step repeats:
 *
 *     pass     forward the request
 *     drop     forward it, and close the connection instead of responding
 *     gateway  forward it, and respond with a proxy's 503
 *     trickle  forward it, and take three seconds to send the response
 *     NUMBER   reject it with that status, as a broker would
 *
 * @param {string} broker
 */
export function startFaultyProxy(broker) {
  const requests = new Map();
  return serve(async (request, response, body) => {
    const url = String(request.url);
    if (url.length > 8 << 10) return response.writeHead(414).end(); // as nginx does
    const [, script, ...path] = url.split("/");
    if (path[0] === "healthz") return response.end("ok\n");
    const steps = script.split(",");
    const count = requests.get(script) ?? 0;
    requests.set(script, count + 1);
    const step = steps[Math.min(count, steps.length - 1)];
    if (Number(step)) return reject(response, Number(step));

    const reply = await forward(`${broker}/${path.join("/")}`, request, body);
    if (step === "drop") return response.destroy();
    if (step === "gateway") return response.writeHead(503).end("upstream reset");
    response.writeHead(reply.status, reply.headers);
    if (step === "pass") return response.end(reply.body);
    const size = Math.ceil(reply.body.length / 30);
    for (let at = 0; at < reply.body.length; at += size) {
      response.write(reply.body.subarray(at, at + size));
      await sleep(100);
    }
    response.end();
  });
}
