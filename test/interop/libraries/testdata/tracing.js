// Checks the manual's recipe for OpenTelemetry, which testHosts saves as recipe.js.

import assert from "node:assert/strict";
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { Client } from "skeinmq";

const { SKEIN_URL, QUEUE = "" } = process.env;
new NodeTracerProvider().register();
const { enqueue, traced } = await import(new URL("recipe.js", import.meta.url).href);
const client = new Client(SKEIN_URL);

// The calls share a request, but not a trace.
const request = () =>
  trace.getTracer("test").startActiveSpan("request", (span) => enqueue(client, QUEUE, span.spanContext().traceId));
await Promise.all([request(), request()]);

for (const method of ["work", "consume"]) {
  const stop = new AbortController();
  const traces = new Map();
  const handler = (/** @type {{ value: unknown, offset: bigint }} */ record) => {
    traces.set(record.value, trace.getActiveSpan()?.spanContext().traceId);
    if (record.offset === 1n) stop.abort();
  };
  const options = { hooks: [traced], signal: stop.signal };
  if (method === "work") await client.work(QUEUE, QUEUE, handler, options);
  else await client.consume(`${QUEUE}-group`, QUEUE, handler, options);
  assert.equal(traces.size, 2);
  for (const [produced, handled] of traces) assert.equal(handled, produced);
}
