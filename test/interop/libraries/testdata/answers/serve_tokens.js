// Serves the TypeScript backend's tokens at POST /JOB_ID, and prints its port.

import { once } from "node:events";
import { createServer } from "node:http";

const backend = await import(import.meta.resolve("./backend.js")); // the test saves it from the guide

const server = createServer(async (request, response) => {
  try {
    response.end(await backend.feedToken(request.url?.slice(1)));
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
});
await once(server.listen(0, "127.0.0.1"), "listening");
const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
console.log(`port ${port}.`);
