// A consumer that sets only its group and topic. See consumer_defaults_test.go.

import { Client } from "skeinmq";

const { SKEIN_URL, SERVICE_URL = "" } = process.env;

await new Client(SKEIN_URL).consume("billing", "orders", async (record) => {
  const response = await fetch(SERVICE_URL, { method: "POST", body: record.text });
  if (!response.ok) throw new Error(`the service returned ${response.status}`);
});
