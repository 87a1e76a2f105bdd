export type { ActivityMinute, QueueActivity } from "./activity.js";
export { Client } from "./client.js";
export type {
  BatchOptions,
  GroupTransactOptions,
  JobIds,
  NackOptions,
  ProduceOptions,
  ReadOptions,
  SchemaOptions,
  TransactOptions,
} from "./client.js";
export type { ClientOptions } from "./cluster.js";
export type {
  DeadJob,
  DeadLetterFilter,
  DeadLetterResult,
  DiscardDeadLettersOptions,
  ErrorGroup,
  GroupDeadLettersOptions,
  RetryDeadLettersOptions,
} from "./dead-letters.js";
export type { QueueDeclaration, QueueSettings, TopicSettings } from "./declare.js";
export {
  BackOff,
  DeadLetter,
  JobFinished,
  JobRunning,
  LeaseLost,
  NotWritten,
  OutcomeUnknown,
  Postpone,
  RetryLater,
  SkeinError,
  Skip,
  UnknownJob,
  UnknownSchedule,
} from "./errors.js";
export type { GroupRecord } from "./group/record.js";
export type { ConsumeBatchesOptions, ConsumeOptions, HookOptions, RecordsOptions } from "./group/settings.js";
export type { BatchHandler, RecordHandler } from "./group/turn.js";
export type { BatchHook, Hook, RecordHook } from "./hooks.js";
export type {
  CancelOptions,
  JobFailure,
  JobFilter,
  JobState,
  JobStatus,
  PurgeOptions,
  PurgeResult,
  QueueStatus,
  RetryOptions,
  WorkerStatus,
} from "./jobs.js";
export type { Topics } from "./options.js";
export type { Output, OutputState } from "./output.js";
export type { ReceiveOptions } from "./queue.js";
export type {
  Data,
  DecodeOptions,
  Job,
  KeyedMessage,
  LeasedJob,
  Message,
  Page,
  Position,
  Produced,
  SchemaFields,
  SkeinRecord,
} from "./records.js";
export type { ScheduleOptions, ScheduleStatus } from "./schedules.js";
export type { StreamOptions } from "./stream.js";
export { testJob, testRecord } from "./testing.js";
export type { TestJobOptions, TestRecordOptions } from "./testing.js";
export type { WaitOptions } from "./wait.js";
export type { Handler, WorkOptions } from "./worker.js";
