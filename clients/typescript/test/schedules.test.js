import assert from "node:assert/strict";
import { UnknownSchedule } from "skeinmq";
import { check, client } from "./support/cluster.js";

check("a schedule runs now", async (topic) => {
  const status = await client.putSchedule(topic, topic, 7, { cron: "@yearly", paused: true, skipIfUnfinished: true });
  assert.equal(status.skipIfUnfinished, true);
  const id = await client.runSchedule(topic);
  const [job] = await client.receive(topic, topic, { waitMs: 30_000 });
  assert.equal(job.value, 7);
  assert.ok(id === job.id || id === undefined);
  await assert.rejects(client.runSchedule("missing"), UnknownSchedule);
});
