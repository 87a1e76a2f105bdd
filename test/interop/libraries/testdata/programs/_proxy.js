import { once } from "node:events";
import { createServer, request } from "node:http";
import { buffer } from "node:stream/consumers";

/**
 * Sends a request on to the broker, and returns its status, headers and body.
 * @param {import("node:http").IncomingMessage} incoming
 */
export async function forward(incoming) {
  const { url, method, headers } = incoming;
  const [reply] = await once(incoming.pipe(request(`${process.env.SKEIN_URL}${url}`, { method, headers })), "response");
  return { status: reply.statusCode, headers: reply.headers, body: await buffer(reply) };
}

/**
 * Starts a server that does not keep the program alive, and returns its URL.
 * @param {import("node:http").RequestListener} handler
 */
export async function serve(handler) {
  const server = createServer(handler).on("connection", (socket) => socket.unref());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return `http://127.0.0.1:${port}`;
}
