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
export { DeadLetter, LeaseLost, NotWritten, OutcomeUnknown, RetryLater, SkeinError } from "./errors.js";
export type { Data, Job, Message, Page, Position, SkeinRecord } from "./records.js";
export type { StreamOptions } from "./stream.js";
export type { Handler, WorkOptions } from "./worker.js";
