import { toJSON } from "../json.js";
import {
  type Data,
  decodeData,
  decodeHeaders,
  setSchemaFields,
  type SkeinRecord,
  toRaw,
  type WireRecord,
} from "../records.js";
import { setValue, toText } from "../value.js";

/** A record that a member of a consumer group is processing. raw is a getter, so spreading leaves it out. */
export interface GroupRecord<T = unknown> extends SkeinRecord<T> {
  group: string;
  /** This member's attempts at the record, including this one. */
  attempts: number;
}

/** The query parameters with which a transaction commits a record. */
export type TransactionAck = { consumerId: string; ack: string; position: string };

/** Sends a transaction that commits a record. */
export type SendTransaction = (ack: TransactionAck) => Promise<void>;

/** The origin of the records in one call of a handler. */
export interface Origin {
  group: string;
  partition: { topic: string; index: number };
  records: WireRecord[];
  attempts: number;
  /** Commits the records below the index end with a transaction. */
  transact(end: number, send: SendTransaction): Promise<void>;
}

/** A class, because encoding raw and defining toJSON for each record would cost more than all the rest. */
export class ConsumedRecord<T> implements GroupRecord<T> {
  topic: string;
  partition: number;
  offset: bigint;
  timestamp: number;
  key: Data;
  headers: Record<string, Data>;
  headerList: [string, Data][];
  value!: T;
  group: string;
  attempts: number;
  #data: Data;
  readonly #origin: Origin;
  readonly #index: number;

  constructor(origin: Origin, index: number) {
    const { partition, records } = origin;
    const item = records[index] as WireRecord;
    this.#origin = origin;
    this.#index = index;
    this.#data = decodeData(item.value);
    this.topic = partition.topic;
    this.partition = partition.index;
    this.offset = BigInt(item.offset);
    this.timestamp = Number(item.timestamp);
    this.key = decodeData(item.key);
    this.headerList = decodeHeaders(item.headers);
    this.headers = this.headerList.length > 0 ? Object.fromEntries(this.headerList) : {};
    setValue(this, this.#data, item.decodeError);
    this.group = origin.group;
    this.attempts = origin.attempts;
    setSchemaFields(this, item);
  }

  get raw(): Uint8Array | null {
    this.#data = toRaw(this.#data);
    return this.#data;
  }

  get text(): string {
    return toText(this.#data);
  }

  get rawKey(): Uint8Array | null {
    return toRaw(this.key);
  }

  toJSON(): object {
    return toJSON.call(this);
  }

  /** Commits the last of the records, and all before it in its partition, with a transaction. */
  static transact(records: readonly object[], send: SendTransaction): Promise<void> {
    let origin: Origin | undefined;
    let end = 0;
    for (const record of records) {
      if (!(#origin in record)) throw new TypeError("ack needs the records that the handler got, not copies");
      origin ??= record.#origin;
      if (record.#origin !== origin) throw new TypeError("ack needs records from one call of a handler");
      end = Math.max(end, record.#index + 1);
    }
    if (!origin) throw new TypeError("ack needs a record");
    return origin.transact(end, send);
  }
}
