// Records, and their encoding in the broker's JSON record format.

import { canonicalJSON, printable, stringifyJSON } from "./json.js";
import { checkFlag, checkOptions, checkTime, formatMs, tagOf } from "./options.js";
import { type HasValue, setValue, TEXT } from "./value.js";

/** A key or a header's value. In a stored record it is a string if it is UTF-8. */
export type Data = string | Uint8Array | null;

/** A record to write. */
export interface Message {
  /** Bytes are stored as they are, null as no value, and anything else as JSON. */
  value: unknown;
  key?: Data;
  headers?: Record<string, Data> | Iterable<readonly [string, Data]>;
  /** How long queues hold the record back. */
  delayMs?: number;
  /** When the event happened. A number is in milliseconds since the epoch. The default is the broker's time. */
  timestamp?: Date | number;
  /** Required in a transaction. */
  topic?: string;
}

/** A record for a write with keySchema, whose key can be any JSON. */
export interface KeyedMessage extends Omit<Message, "key"> {
  // With unknown, a fake or wrapper of a write could not pass its messages on as Message.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  key?: any;
}

export interface DecodeOptions {
  /**
   * Has the broker decode the keys and values that name a schema of its registry. raw is then the JSON text of a
   * value, instead of the stored bytes.
   */
  decode?: boolean;
}

/** What a read with decode adds to a record that names a schema. */
export interface SchemaFields {
  schemaId?: number;
  /** The key is then the decoded string, or the JSON text of any other type. */
  keySchemaId?: number;
  /** Why the value could not be decoded. raw then has the stored bytes, and reading value throws. */
  decodeError?: string;
  keyDecodeError?: string;
}

/** Where a record is stored. */
export interface Position {
  topic: string;
  partition: number;
  offset: bigint;
}

/** A stored record. T is the type that the caller expects of its value; nothing checks it. */
export interface SkeinRecord<T = unknown> extends Position, HasValue<T>, SchemaFields {
  /** In milliseconds since the epoch. */
  timestamp: number;
  key: Data;
  /** The last value of each name in headerList. */
  headers: Record<string, Data>;
  headerList: [string, Data][];
  /** The exact bytes of the value. With decode, a value that has a schema has the broker's JSON text instead. */
  raw: Uint8Array | null;
  /** The bytes of the key. Every record from the client has it, but as a getter, so spreading leaves it out. */
  readonly rawKey?: Uint8Array | null;
}

/** A record that is leased from a queue. */
export interface Job<T = unknown> extends SkeinRecord<T> {
  queue: string;
  receipt: string;
  /** Includes this one. */
  deliveries: number;
}

/** What the client adds to the positions and jobs that it returns. */
export interface Identified {
  /** The job's id. It is not enumerable, so spreading and deep comparisons leave it out. */
  readonly id: string;
}

/** The result of a produce. */
export interface Produced extends Position, Identified {}

/** A job as a handler gets it. */
export interface LeasedJob<T = unknown> extends Job<T>, Identified {}

/** Records of one partition. It can be empty although next has advanced. */
export interface Page<T = unknown> {
  records: SkeinRecord<T>[];
  /** The offset for the next read. */
  next: bigint;
  highWatermark: bigint;
  /** Offsets that were skipped because no broker can read them, without `to`. */
  damaged: { from: bigint; to: bigint }[];
  topicId: string;
}

export type WireData = string | { $base64: string } | null;

/** A position as parseJSON returns it. */
export interface WirePosition {
  topic: string;
  partition: number;
  offset: number | bigint;
  timestamp?: number | bigint;
}

/** A record in a response to raw=true. */
export interface WireRecord extends WirePosition, SchemaFields {
  timestamp: number | bigint;
  key: WireData;
  headers: [WireData, WireData][];
  value: WireData;
  text?: boolean;
}

/** A record in a produce request. */
interface WireMessage extends Pick<WireRecord, "key" | "headers"> {
  value: WireData | { $text: string };
  timestamp?: number;
}

/** JSON.stringify turns these into {}. Naming the classes would make Node load them. */
const OPAQUE_TYPES = new Set<unknown>(["Blob", "File", "Map", "Set", "Promise", "ReadableStream"]);

let encoder: TextEncoder | undefined;

export function toBytes(value: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  const tag = tagOf(value);
  return tag === "ArrayBuffer" || tag === "SharedArrayBuffer" ? new Uint8Array(value as ArrayBuffer) : undefined;
}

function encodeData(data: unknown): WireData {
  if (data === null || typeof data === "string") return data;
  const bytes = toBytes(data);
  if (!bytes) throw new TypeError(`a key or header value must be a string, bytes or null, not ${typeof data}`);
  let binary = "";
  for (let i = 0; i < bytes.length; i += 8192) binary += String.fromCharCode(...bytes.subarray(i, i + 8192));
  return { $base64: btoa(binary) };
}

export function encodeMessage(message: Message): WireMessage {
  checkOptions(message, "value", "key", "headers", "delayMs", "timestamp", "topic");
  const { value, key = null, headers: given = [], delayMs } = message;
  if (OPAQUE_TYPES.has(tagOf(value))) {
    throw new TypeError("the value must be bytes or JSON; this one would be stored as {}");
  }
  const pairs = Symbol.iterator in given ? [...(given as Iterable<readonly [string, Data]>)] : Object.entries(given);
  let headers = pairs.map(([name, data]): [WireData, WireData] => [name, encodeData(data)]);
  if (delayMs !== undefined) {
    headers = headers.filter(([name]) => name !== "skein-delay");
    headers.push(["skein-delay", formatMs("delayMs", delayMs) ?? null]);
  }
  // JSON goes as text, so that the broker cannot mistake a user's object for one of its wrappers.
  const encoded = value === null || toBytes(value) ? encodeData(value) : { $text: stringifyJSON(value) };
  const record: WireMessage = { key: encodeData(key), headers, value: encoded };
  if (message.timestamp !== undefined) record.timestamp = checkTime("timestamp", message.timestamp);
  return record;
}

/** Like encodeMessage, but the key can be any JSON. Only stringifyJSON can write the result. */
export function encodeKeyedMessage(message: KeyedMessage): object {
  const key: unknown = message.key ?? null;
  const record = encodeMessage({ ...message, key: null });
  return { ...record, key: toBytes(key) ? encodeData(key) : key };
}

/** Returns the query parameter that selects the form of the records in a response. */
export function encodingQuery(decode: boolean | undefined): { decode: "true" } | { raw: "true" } {
  return checkFlag("decode", decode) ? { decode: "true" } : { raw: "true" };
}

type Embedded = Pick<WireRecord, "key" | "value" | "text" | "schemaId" | "keySchemaId">;

/** Converts a record from parseEmbedding of a response to decode=true into the form of raw=true. */
export function fromDecoded<R extends Embedded>(item: R): R {
  const key = item.key as string;
  const value = item.value as string;
  if (item.keySchemaId === undefined || key.startsWith('"')) item.key = JSON.parse(key) as WireData;
  else item.key = canonicalJSON(key);
  const isWrapped = item.text === true || value === "null" || /^\{\s*"\$base64"/.test(value);
  if (isWrapped && item.schemaId === undefined) item.value = JSON.parse(value) as WireData;
  else item.text = true;
  return item;
}

export function isUndecodable(item: WireRecord): boolean {
  return item.decodeError !== undefined || item.keyDecodeError !== undefined;
}

/** Sets only the fields that the item has, so that other records compare as they would without them. */
export function setSchemaFields(record: SkeinRecord, item: WireRecord): void {
  if (item.schemaId !== undefined) record.schemaId = item.schemaId;
  if (item.keySchemaId !== undefined) record.keySchemaId = item.keySchemaId;
  if (item.decodeError !== undefined) record.decodeError = item.decodeError;
  if (item.keyDecodeError !== undefined) record.keyDecodeError = item.keyDecodeError;
}

export function decodeData(data: WireData): Data {
  if (data === null || typeof data === "string") return data;
  const binary = atob(data.$base64);
  const bytes = new Uint8Array(binary.length);
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i);
  return bytes;
}

export function toRaw(data: Data): Uint8Array | null {
  encoder ??= new TextEncoder();
  return typeof data === "string" ? encoder.encode(data) : data;
}

function decodeName(name: WireData): string {
  const data = decodeData(name);
  return data instanceof Uint8Array ? new TextDecoder().decode(data) : (data ?? "");
}

export function decodeHeaders(pairs: [WireData, WireData][]): [string, Data][] {
  return pairs.map(([name, value]) => [decodeName(name), decodeData(value)]);
}

/** Adds the job id. */
export function identify<P extends Position>(stored: P, timestamp: number | bigint | undefined): P & Identified {
  const place = `${stored.topic}:${stored.partition}:${stored.offset}`;
  const value = timestamp === undefined ? place : `${place}:${timestamp}`;
  return Object.defineProperty(stored, "id", { value, writable: true, configurable: true }) as P & Identified;
}

export function decodePosition(topic: string, { partition, offset, timestamp }: WirePosition): Produced {
  return identify(printable({ topic, partition, offset: BigInt(offset) }), timestamp);
}

const RAW_KEY = {
  configurable: true,
  get(this: SkeinRecord): Uint8Array | null {
    return toRaw(this.key);
  },
};

/** decode tells whether the response is one to decode=true. */
export function decodeRecord<T>(item: WireRecord, decode = false): SkeinRecord<T> {
  if (decode) item = fromDecoded(item);
  if (item.value !== null && !item.text && (item.value as { $base64?: string }).$base64 === undefined) {
    throw new Error("a value is neither text nor base64");
  }
  const data = decodeData(item.value);
  const headerList = decodeHeaders(item.headers);
  const fields = printable({
    topic: item.topic,
    partition: item.partition,
    offset: BigInt(item.offset),
    timestamp: Number(item.timestamp),
    key: decodeData(item.key),
    headers: Object.fromEntries(headerList),
    headerList,
    value: null as T,
    raw: toRaw(data),
  });
  const record = Object.defineProperties(fields, { rawKey: RAW_KEY, text: TEXT }) as SkeinRecord<T>;
  setValue(record, data, item.decodeError);
  setSchemaFields(record, item);
  return record;
}
