import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "skeinmq";
import { check, client, take, urls } from "./support/cluster.js";
import { serve } from "./support/servers.js";

const backend = new Client(urls, { auth: { user: "app", password: "pässword" } });

check("a feed token streams only its key", async (topic) => {
  await client.produce(topic, 1, { key: "bob" });
  await client.produce(topic, 2, { key: "ann" });
  const page = new Client(urls, { token: await backend.createFeedToken(topic, "ann") });
  const [record] = await take(page.stream(topic, { from: "earliest" }), 1);
  assert.equal(record.value, 2);
  await assert.rejects(page.read(topic, 0), /only for the stream/);
});

test("an unlimited token is not returned", async () => {
  const url = await serve((_, response) => {
    response.writeHead(201, { "Content-Type": "application/json" });
    response.end(JSON.stringify({ id: "own-1", user: "app", secret: "unlimited" }));
  });
  const careless = new Client(url);
  await assert.rejects(careless.createFeedToken("activity", "ann"), /not limited to the feed/);
  await assert.rejects(careless.createFeedToken("activity", ""), TypeError);
});
