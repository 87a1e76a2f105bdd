// A custom fetch, and then a replaced global one, reads each call's tenant from AsyncLocalStorage.

import { AsyncLocalStorage } from "node:async_hooks";
import { Client } from "skeinmq";

const { SKEIN_URL, NAME = "" } = process.env;
const tenant = new AsyncLocalStorage();
const tenants = Array.from({ length: 80 }, (_, n) => `tenant-${n}.`);
const inOwnContext = new Set();
const original = fetch;

/**
 * @param {string | URL | Request} url
 * @param {RequestInit} [init]
 * @returns {Promise<Response>}
 */
function tenantFetch(url, init) {
  if (String(init?.body).includes(tenant.getStore())) inOwnContext.add(tenant.getStore());
  return original(url, init);
}

/** @param {Client} client */
async function produceForAll(client) {
  inOwnContext.clear();
  await Promise.all(tenants.map((name, n) => tenant.run(name, () => client.produce(NAME, name, { key: `${n % 70}` }))));
  console.log(inOwnContext.size, "calls were sent in their own context");
}

await produceForAll(new Client(SKEIN_URL, { fetch: tenantFetch }));
Object.assign(globalThis, { fetch: tenantFetch });
await produceForAll(new Client(SKEIN_URL));
