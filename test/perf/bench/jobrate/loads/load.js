// Usage: node load.js skeinmq|BullMQ ADDRESS NAME JOBS CONCURRENCY
// Enqueues jobs with CONCURRENCY single calls in flight, then works them off with an empty handler.

const [library, address, name] = process.argv.slice(2);
const [jobs, concurrency] = process.argv.slice(5).map(Number);

/**
 * @typedef {{ n: number, pad: string }} Value
 * @typedef {{ enqueue(value: Value): Promise<unknown>, work(handle: (value: Value) => void): unknown }} Driver
 */

/** @returns {Promise<Driver>} */
async function skein() {
  const { Client } = await import("skeinmq");
  const client = new Client(address);
  await client.createTopic(name);
  return {
    enqueue: (value) => client.produce(name, value),
    work: (handle) => client.work(name, name, async (job) => handle(/** @type {Value} */ (job.value)), { concurrency }),
  };
}

/** @returns {Promise<Driver>} */
async function bull() {
  const { Queue, Worker } = await import("bullmq");
  const connection = { host: address };
  const queue = new Queue(name, { connection });
  await queue.waitUntilReady();
  return {
    enqueue: (value) => queue.add("job", value, { removeOnComplete: true }),
    work: (handle) => new Worker(name, async (job) => handle(job.data), { connection, concurrency }),
  };
}

const driver = await (library === "BullMQ" ? bull() : skein());

function enqueue() {
  let next = 0;
  const producer = async () => {
    while (next < jobs) await driver.enqueue({ n: next++, pad: "x".repeat(80) });
  };
  return Promise.all(Array.from({ length: concurrency }, producer));
}

function work() {
  const seen = new Set();
  return new Promise((resolve) => {
    driver.work((value) => {
      seen.add(value.n);
      if (seen.size === jobs) resolve(undefined);
    });
  });
}

/** @param {() => Promise<unknown>} phase */
async function measure(phase) {
  const began = performance.now();
  const cpu = process.cpuUsage();
  await phase();
  const { user, system } = process.cpuUsage(cpu);
  return { rate: (jobs * 1000) / (performance.now() - began), micros: (user + system) / jobs };
}

console.log(JSON.stringify([await measure(enqueue), await measure(work)]));
process.exit(0);
