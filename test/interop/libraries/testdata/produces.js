// Usage: produces.js URLS TOPIC CALLS. Prints each value and its position. See runProduces.

import { Client, OutcomeUnknown, SkeinError } from "skeinmq";

const [urls, topic, calls] = process.argv.slice(2);
const client = new Client(urls);

/** @param {number} n */
async function store(n) {
  const invalid = n % 100 === 0;
  /** @type {import("skeinmq").ProduceOptions} */
  const options = invalid ? { partition: 99 } : {};
  for (;;) {
    try {
      const { partition, offset } = await client.produce(topic, n, options);
      return `${n} ${partition} ${offset}`;
    } catch (error) {
      if (!(error instanceof SkeinError)) throw error;
      if (invalid && error.status === 400) return "";
      if (error instanceof OutcomeUnknown) options.idempotencyKey = error.idempotencyKey;
      else if (!error.transient) throw error;
    }
  }
}

const lines = await Promise.all(Array.from({ length: Number(calls) }, (_, n) => store(n)));
console.log(lines.join("\n"));
