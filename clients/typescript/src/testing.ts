import { ConsumedRecord, type GroupRecord } from "./group/record.js";
import { checkOptions } from "./options.js";
import { decodeRecord, encodeMessage, identify, type LeasedJob, type Message, type WireRecord } from "./records.js";

export interface TestJobOptions extends Pick<Message, "key" | "headers" | "topic"> {
  queue?: string;
  deliveries?: number;
}

export interface TestRecordOptions extends Pick<Message, "key" | "headers" | "topic" | "timestamp"> {
  partition?: number;
  offset?: bigint | number;
  group?: string;
  attempts?: number;
}

/** Returns a message as a broker would deliver it. */
function store(message: Message, topic: string): WireRecord {
  const sent = encodeMessage(message);
  const value = sent.value && typeof sent.value === "object" && "$text" in sent.value ? sent.value.$text : sent.value;
  return { ...sent, value, text: true, topic, partition: 0, offset: 0, timestamp: sent.timestamp ?? 0 };
}

/** Returns the job that a handler would get for a produced value, without a broker. */
export function testJob<T>(value: T, options: TestJobOptions = {}): LeasedJob<T> {
  checkOptions(options, "key", "headers", "topic", "queue", "deliveries");
  const { key, headers, topic = "test", queue = "test", deliveries = 1 } = options;
  const record = decodeRecord<T>(store({ value, key, headers }, topic));
  return identify(Object.assign(record, { queue, receipt: "test", deliveries }), record.timestamp);
}

/** Returns the record that a consumer's handler would get for a produced value, without a broker. */
export function testRecord<T>(value: T, options: TestRecordOptions = {}): GroupRecord<T> {
  checkOptions(options, "key", "headers", "topic", "partition", "offset", "timestamp", "group", "attempts");
  const { key, headers, timestamp, topic = "test", partition = 0, offset = 0, group = "test", attempts = 1 } = options;
  const item = { ...store({ value, key, headers, timestamp }, topic), offset };
  const transact = (): never => {
    throw new TypeError("a transaction cannot commit a record from testRecord");
  };
  return new ConsumedRecord<T>(
    { group, partition: { topic, index: partition }, records: [item], attempts, transact },
    0,
  );
}
