// Produces an order and consumes the topic over HTTP, with explicit acknowledgements.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

const url = process.env.SKEIN_URL ?? "http://127.0.0.1:9250";

/**
 * Returns a successful or 409 response, retrying transient failures.
 * @param {string} path
 * @param {RequestInit} [options]
 */
async function post(path, options) {
  for (; ; await sleep(1000)) {
    let response, body;
    try {
      const signal = AbortSignal.timeout(40_000);
      response = await fetch(`${url}/v1/${path}`, { method: "POST", signal, ...options });
      body = await response.text();
    } catch (error) {
      console.error(`retrying: ${error}`);
      continue;
    }
    const { ok, status, headers } = response;
    if (ok || status === 409) return { status, headers, body };
    if (status < 500 && status !== 421 && status !== 429) throw new Error(body);
    console.error(`retrying: ${body}`);
  }
}

// murmur2 puts a key in the same partition as Kafka clients do.
await post("topics", {
  body: JSON.stringify({ name: "orders", config: { partitioner: "murmur2" } }),
});
const produced = await post("topic/orders/messages?partitionKey=customer-7", {
  headers: { "Idempotency-Key": randomUUID() }, // prevents a retry from storing the order twice
  body: JSON.stringify({ source: "javascript-http" }),
});
if (produced.status !== 200) throw new Error(produced.body);

const me = `consumerId=${randomUUID()}`;
const join = "group=javascript-http&topic=orders&from=earliest&ackMode=explicit";
let ack = "none";
let running = true;
process.once("SIGINT", () => (running = false));

while (running) {
  const { status, headers, body } = await post(`consumer/poll?${me}&wait=2s&ack=${ack}`, {
    headers: { Accept: "application/vnd.skein.records+json" },
  });
  if (status === 409) {
    // The consumer is not a member yet, or has expired.
    const registered = await post(`consumer/register?${me}&${join}`);
    if (registered.status === 409) throw new Error(registered.body);
  } else if (status === 204) {
    await sleep(1000 * Number(headers.get("Retry-After")));
  } else {
    for (const batch of JSON.parse(body)) {
      for (const record of batch.records) console.log(record.key, record.value);
    }
    ack = headers.get("Skein-Poll-Id") ?? ack; // the next request commits these records
  }
}
await post(`consumer/goodbye?${me}&ack=${ack}`);
