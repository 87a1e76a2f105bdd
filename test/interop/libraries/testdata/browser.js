// Serves a page from http://localhost that uses the package against a secured cluster, in Chromium.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { chromium } from "playwright-core";
import { Client } from "skeinmq";

const { SKEIN_URL = "", CHROMIUM, ORIGIN = "" } = process.env;
const backend = new Client(SKEIN_URL, { auth: { user: "app", password: "pässword" } });
await backend.createTopic("feed");
let tokens = 0;

const server = createServer(async ({ url = "" }, response) => {
  if (url === "/feed-token") {
    response.end(await backend.createToken(++tokens === 1 ? 5000 : 600_000)); // the first expires under the stream
  } else if (url.endsWith(".js")) {
    response
      .setHeader("Content-Type", "text/javascript")
      .end(await readFile(`node_modules/skeinmq/dist${new URL(url, ORIGIN).pathname}`));
  } else {
    response
      .setHeader("Content-Type", "text/html")
      .end('<script type="importmap">{"imports":{"skeinmq":"/index.js"}}</script>');
  }
});
await once(server.listen(Number(new URL(ORIGIN).port), "127.0.0.1"), "listening");
const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: [
    "--disable-gpu",
    "--no-proxy-server",
    "--ignore-certificate-errors",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost",
  ],
});
try {
  const page = await browser.newPage();
  await page.goto(ORIGIN);
  await backend.produceBatch("feed", [
    { key: "bob", value: 0 },
    { key: "ann", value: 2n ** 63n - 1n },
  ]);

  const feed = page.evaluate(async (url) => {
    const { Client } = await import("skeinmq");
    const client = new Client(url, { token: async () => (await fetch("/feed-token")).text() });
    const values = [];
    for await (const record of client.stream("feed", { key: "ann", from: "earliest" })) {
      if (values.push(record.value) === 2) return values;
    }
  }, SKEIN_URL);
  while (tokens < 2) await Promise.race([feed, once(server, "request")]);
  await backend.produceBatch("feed", [
    { key: "bob", value: 1 },
    { key: "ann", value: "after the renewal" },
  ]);
  assert.deepEqual(await feed, [2n ** 63n - 1n, "after the renewal"]);

  const results = await page.evaluate(async (url) => {
    const { Client } = await import("skeinmq");
    const client = new Client(url, { token: await (await fetch("/feed-token")).text() });
    const { partition, offset } = await client.produce("clicks", new Uint8Array([255, 1]), { key: "é" });
    const stop = new AbortController();
    await client.work(
      "page",
      "clicks",
      (job) => {
        stop.abort();
        return client.transact([{ topic: "clicks", key: job.key, value: [...(job.raw ?? [])] }], { ack: job });
      },
      { signal: stop.signal },
    );
    const { records } = await client.read("clicks", partition, { offset: offset + 1n, waitMs: 30_000 });
    const failure = (/** @type {import("skeinmq").SkeinError} */ error) =>
      `${error.name} ${error.status} ${error.reason}`;
    return [
      records[0].value,
      await client.produce("secret", 1).catch(failure),
      await new Client(url).produce("clicks", 1).catch(failure),
    ];
  }, SKEIN_URL);
  assert.deepEqual(results, [[255, 1], "NotWritten 403 forbidden", "NotWritten 401 unauthenticated"]);
} finally {
  await browser.close();
  server.close().closeAllConnections();
}
