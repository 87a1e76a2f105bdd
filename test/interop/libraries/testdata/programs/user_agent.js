// A proxy rejects requests without User-Agent, and sends early hints for the others.

import { Client } from "skeinmq";
import { forward, serve } from "./_proxy.js";

const { NAME = "" } = process.env;
const url = await serve(async (request, response) => {
  if (!request.headers["user-agent"]) return response.writeHead(403).end();
  response.writeEarlyHints({ link: "</style.css>; rel=preload" });
  const { status, body } = await forward(request);
  response.writeHead(status).end(body);
});
const client = new Client(url);
for (const value of [0, 1, 2]) {
  const { offset } = await client.produce(NAME, value, { key: "a" });
  console.log(value, offset);
}
