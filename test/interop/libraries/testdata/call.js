// The TypeScript program of callPrograms.

import { Client, OutcomeUnknown } from "skeinmq";

const { SKEIN_URL, QUEUE = "" } = process.env;
const [call, config = "{}"] = process.argv.slice(2);
const client = new Client(SKEIN_URL);

if (call === "declare") {
  await client.declareTopic(QUEUE, { config: JSON.parse(config) });
} else if (call === "produce") {
  await new Client(SKEIN_URL, { timeoutMs: 3000 })
    .produce(QUEUE, 1)
    .catch((error) => console.log(error instanceof OutcomeUnknown ? "outcome unknown" : "not written"));
} else {
  const records = call === "stream" ? client.stream(QUEUE, { from: "earliest" }) : client.follow(QUEUE, 0, { offset: 0 });
  for await (const record of records) console.log("value", record.text);
}
