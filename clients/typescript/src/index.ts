export { Client } from "./client.js";
export type {
  BatchOptions,
  NackOptions,
  ProduceOptions,
  ReadOptions,
  ReceiveOptions,
  TransactOptions,
} from "./client.js";
export type { ClientOptions } from "./cluster.js";
export type { QueueSettings } from "./declare.js";
export { DeadLetter, LeaseLost, NotWritten, OutcomeUnknown, Postpone, RetryLater, SkeinError } from "./errors.js";
export type { Data, Job, Message, Page, Position, SkeinRecord } from "./records.js";
export type { StreamOptions } from "./stream.js";
export { testJob } from "./testing.js";
export type { TestJobOptions } from "./testing.js";
export type { Handler, WorkOptions } from "./worker.js";
