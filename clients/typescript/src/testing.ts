import { checkOptions } from "./options.js";
import { decodeRecord, encodeMessage, identify, type LeasedJob, type Message } from "./records.js";

export interface TestJobOptions extends Pick<Message, "key" | "headers" | "topic"> {
  queue?: string;
  deliveries?: number;
}

/** Returns the job that a handler would get for a produced value, without a broker. */
export function testJob<T>(value: T, options: TestJobOptions = {}): LeasedJob<T> {
  checkOptions(options, "key", "headers", "topic", "queue", "deliveries");
  const { key, headers, topic = "test", queue = "test", deliveries = 1 } = options;
  const sent = encodeMessage({ value, key, headers });
  const stored = sent.value && typeof sent.value === "object" && "$text" in sent.value ? sent.value.$text : sent.value;
  const record = decodeRecord<T>({ ...sent, value: stored, text: true, topic, partition: 0, offset: 0, timestamp: 0 });
  return identify(Object.assign(record, { queue, receipt: "test", deliveries }), record.timestamp);
}
