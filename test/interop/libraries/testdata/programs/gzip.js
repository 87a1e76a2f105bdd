// A proxy compresses responses for clients that accept gzip.

import { gzipSync } from "node:zlib";
import { Client } from "skeinmq";
import { forward, serve } from "./_proxy.js";

const { NAME = "" } = process.env;
let compressed = false;
const url = await serve(async (request, response) => {
  const { status, body } = await forward(request);
  compressed = String(request.headers["accept-encoding"]).includes("gzip");
  if (compressed) response.setHeader("Content-Encoding", "gzip");
  response.writeHead(status).end(compressed ? gzipSync(body) : body);
});
const client = new Client(url);
const value = "é".repeat(100_000);
const { partition } = await client.produce(NAME, value);
const { records } = await client.read(NAME, partition, { waitMs: 10_000 });
console.log({ compressed, intact: records[0].value === value });
