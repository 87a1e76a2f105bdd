// The records that a member has received, and how far it has processed them. There is no I/O here.

import type { WireRecord } from "../records.js";

/** Sizes are those of the JSON responses. A partition with this much gets no more. */
const PARTITION_SIZE = 512 << 10;
/** Beyond this, a member polls only to occupy free slots, in small responses. */
const PREFETCH_SIZE = 4 << 20;
const MAX_SIZE = 32 << 20;
const POLL_BYTES = 256 << 10;
const SMALL_POLL_BYTES = 32 << 10;

/** An element of a poll's response. */
export interface WireBatch {
  topic: string;
  partition: number;
  deliveries?: number;
  records: WireRecord[];
}

/** A poll's response that has records. */
export interface Polled {
  /** [BROKER.]NONCE-NUMBER */
  id: string;
  batches: WireBatch[];
  size: number;
}

export interface OpenResponse {
  readonly id: string;
  readonly sequence: number;
  unfinishedChunks: number;
}

/** Consecutive records of one partition, from one response. */
export interface Chunk {
  readonly partition: Partition;
  readonly response: OpenResponse;
  readonly records: WireRecord[];
  /** It is a single record out of order, such as a redelivered dead letter, and moves no offset. */
  readonly redelivery: boolean;
  size: number;
  /** The index of the first unfinished record. */
  next: number;
}

export function offsetAt(chunk: Chunk, index: number): bigint {
  return BigInt((chunk.records[index] as WireRecord).offset);
}

/** A broker that has delivered records. Only that broker can commit them. */
export class Leader {
  /** The start of its poll ids, which changes when it restarts or forgets the member. */
  readonly prefix: string;
  newestId = "";
  /** Oldest first. */
  responses: OpenResponse[] = [];
  /** The partitions with records that are unfinished or uncommitted. */
  readonly open = new Set<Partition>();
  /** Finished, but not committed. */
  redeliveries: Chunk[] = [];
  /** Records were finished since the last commit began. */
  advanced = false;
  /** The commit in flight. It never rejects. */
  committing: Promise<void> | undefined;

  constructor(prefix: string) {
    this.prefix = prefix;
  }
}

export class Partition {
  readonly topic: string;
  readonly index: number;
  readonly name: string;
  readonly leader: Leader;
  /** Those with unfinished records, oldest first. */
  readonly chunks: Chunk[] = [];
  size = 0;
  /** The offset after the last record that arrived in order, and the sequence of its response. */
  end = { offset: 0n, sequence: 0 };
  /** A transaction is committing it, so no other request may. */
  transacting = false;
  /** The broker has taken its records back. */
  revoked = false;

  constructor(topic: string, index: number, leader: Leader) {
    this.topic = topic;
    this.index = index;
    this.name = `${topic}/${index}`;
    this.leader = leader;
  }

  /** The offset to commit. */
  get position(): bigint {
    const chunk = this.chunks.find(({ redelivery }) => !redelivery);
    return chunk ? offsetAt(chunk, chunk.next) : this.end.offset;
  }

  /** Marks the records of the first chunk below end as finished. */
  finish(chunk: Chunk, end: number): void {
    if (end <= chunk.next) return;
    chunk.next = end;
    this.leader.advanced = true;
    if (end < chunk.records.length) return;
    this.chunks.shift();
    this.size -= chunk.size;
    chunk.response.unfinishedChunks--;
    if (chunk.redelivery) this.leader.redeliveries.push(chunk);
  }
}

export interface PollPlan {
  ahead: string[];
  pause: string[];
  maxBytes: number;
}

export class RecordBuffer {
  /** By the broker in their poll ids. */
  readonly leaders = new Map<string, Leader>();
  readonly partitions = new Map<string, Partition>();
  /** The partitions with unfinished records, in the order of their next turns. */
  readonly pending = new Set<Partition>();
  #responses = 0;

  /** Returns undefined while the buffer is full. */
  planPoll(hasFreeSlot: boolean): PollPlan | undefined {
    const pending = [...this.pending];
    const size = pending.reduce((sum, partition) => sum + partition.size, 0);
    if (size >= (hasFreeSlot ? MAX_SIZE : PREFETCH_SIZE)) return undefined;
    const prefetching = size < PREFETCH_SIZE;
    const paused = prefetching ? pending.filter((partition) => partition.size >= PARTITION_SIZE) : pending;
    return {
      ahead: [...this.leaders.values()].map((leader) => leader.newestId),
      pause: paused.map((partition) => partition.name),
      maxBytes: prefetching ? POLL_BYTES : SMALL_POLL_BYTES,
    };
  }

  /** Adds a response, unless it does not continue the earlier ones. That follows a seek or a new leader. */
  add({ id, batches, size }: Polled): boolean {
    const broker = id.slice(0, id.indexOf(".") + 1);
    const prefix = id.slice(0, id.lastIndexOf("-"));
    const leader = this.leaders.get(broker) ?? new Leader(prefix);
    const rewound = batches.flatMap((batch) => this.#rewoundBy(batch, prefix) ?? []);
    for (const partition of rewound) partition.revoked = true;
    if (rewound.length > 0 || leader.prefix !== prefix) return false;

    this.#responses++;
    const response = { id, sequence: this.#responses, unfinishedChunks: 0 };
    this.leaders.set(broker, leader);
    leader.newestId = id;
    leader.responses.push(response);
    const count = batches.reduce((sum, batch) => sum + batch.records.length, 0);
    for (const batch of batches) this.#append(batch, leader, response, Math.ceil(size / count));
    return true;
  }

  #rewoundBy(batch: WireBatch, prefix: string): Partition | undefined {
    const partition = this.partitions.get(`${batch.topic}/${batch.partition}`);
    if (partition?.leader.prefix !== prefix) return partition;
    const first = batch.records[0] as WireRecord;
    return !batch.deliveries && first.offset < partition.end.offset ? partition : undefined;
  }

  #append(batch: WireBatch, leader: Leader, response: OpenResponse, recordSize: number): void {
    const name = `${batch.topic}/${batch.partition}`;
    const partition = this.partitions.get(name) ?? new Partition(batch.topic, batch.partition, leader);
    this.partitions.set(name, partition);
    this.pending.add(partition);

    const redelivery = batch.deliveries !== undefined;
    let chunk = partition.chunks.at(-1);
    if (chunk?.response !== response || chunk.redelivery || redelivery) {
      chunk = { partition, response, records: [], redelivery, size: 0, next: 0 };
      partition.chunks.push(chunk);
      response.unfinishedChunks++;
    }
    for (const record of batch.records) chunk.records.push(record);
    chunk.size += recordSize * batch.records.length;
    partition.size += recordSize * batch.records.length;
    if (redelivery) return;
    partition.end = { offset: offsetAt(chunk, chunk.records.length - 1) + 1n, sequence: response.sequence };
    leader.open.add(partition);
  }
}
