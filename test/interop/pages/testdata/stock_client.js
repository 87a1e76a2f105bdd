// Reads a stream with the client in an npm package, and prints the offset of each record.

import { createRequire } from "node:module";

const [name, url] = process.argv.slice(2);

/** @param {string} data */
function print(data) {
  console.log("offset", JSON.parse(data).offset);
}

if (name === "@microsoft/fetch-event-source") {
  Object.assign(globalThis, { window: globalThis, document: new EventTarget() }); // it is written for browsers
  const { fetchEventSource } = createRequire(import.meta.url)(name);
  await fetchEventSource(url, {
    /** @param {{ event: string, data: string }} message */
    onmessage({ event, data }) {
      if (!event && data) print(data);
    },
  });
} else {
  const exported = await import(name);
  const source = new (exported.EventSource ?? exported.default)(url);
  source.onmessage = (/** @type {{ data: string }} */ { data }) => print(data);
  source.onerror = () => {}; // it reconnects
  setInterval(() => {}, 60_000); // some clients do not keep Node running while they wait
}
