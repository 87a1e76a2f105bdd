// The records that a member has received, and how far it has processed them. There is no I/O here.

import type { WireRecord } from "../records.js";

/** Sizes are those of the JSON responses. A partition with this much gets no more. */
const PARTITION_SIZE = 512 << 10;
/** Beyond this, a member polls only for the partitions that have no records. */
const PREFETCH_SIZE = 4 << 20;
const MAX_SIZE = 32 << 20;
const POLL_BYTES = 256 << 10;
const SMALL_POLL_BYTES = 32 << 10;
const SMALL_POLL_RECORDS = 500;
/** The limits of a poll's pause field: the broker's, and what it can pass on to its peers in a URL. */
const MAX_PAUSED = 1000;
const MAX_PAUSE_LENGTH = 48 << 10;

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

export function offsetAt({ records }: { records: WireRecord[] }, index: number): bigint {
  return BigInt((records[index] as WireRecord).offset);
}

function brokerOf(pollId: string): string {
  return pollId.slice(0, pollId.indexOf(".") + 1);
}

/** The first unfinished records of a partition. They can span several chunks. */
export interface Batch {
  readonly records: WireRecord[];
  /** The chunk of the last record. */
  readonly last: Chunk;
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
  /** A handler has committed some of its records with a transaction. */
  hasTransactions = false;
  /**
   * It may have a redelivery of a released partition open. Only a reset without a running call releases that, and
   * the partition's next owner waits until then.
   */
  isUnsettled = false;
  /** The commit in flight. It never rejects. */
  committing: Promise<unknown> | undefined;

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
  chunks: Chunk[] = [];
  size = 0;
  /** The number of unfinished records. */
  count = 0;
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

  /** The offset of the first unfinished record. */
  get head(): bigint | undefined {
    const chunk = this.chunks[0];
    return chunk && offsetAt(chunk, chunk.next);
  }

  /** Returns up to limit records. A redelivery goes alone. The partition must have unfinished records. */
  peek(limit: number): Batch {
    let last = this.chunks[0] as Chunk;
    const records = last.records.slice(last.next, last.next + limit);
    for (let i = 1; records.length < limit && !last.redelivery; i++) {
      const chunk = this.chunks[i];
      if (!chunk || chunk.redelivery) break;
      records.push(...chunk.records.slice(0, limit - records.length));
      last = chunk;
    }
    return { records, last };
  }

  /** Marks the first count unfinished records as finished. */
  finish(count: number): void {
    for (let chunk = this.chunks[0]; chunk && count > 0; chunk = this.chunks[0]) {
      const taken = Math.min(count, chunk.records.length - chunk.next);
      count -= taken;
      chunk.next += taken;
      this.count -= taken;
      this.leader.advanced = true;
      if (chunk.next < chunk.records.length) return;
      this.chunks.shift();
      this.size -= chunk.size;
      chunk.response.unfinishedChunks--;
      if (chunk.redelivery) this.leader.redeliveries.push(chunk);
    }
  }
}

export interface PollPlan {
  ahead: string[];
  pause: string[];
  maxBytes: number;
  maxRecords: number | undefined;
  /** The buffer has enough work, so the poll only looks for partitions that have none. */
  probe: boolean;
  /** Some partitions with enough records did not fit into pause. */
  overflows: boolean;
}

/** Returns the names of the first partitions, as many as a poll can pause. */
function namesToPause(partitions: Partition[]): string[] {
  const names: string[] = [];
  let length = 0;
  for (const { name } of partitions) {
    length += name.length;
    if (names.length === MAX_PAUSED || length > MAX_PAUSE_LENGTH) break;
    names.push(name);
  }
  return names;
}

function sizeOf(partitions: Partition[]): number {
  return partitions.reduce((sum, partition) => sum + partition.size, 0);
}

export class RecordBuffer {
  /** By the broker in their poll ids. */
  readonly leaders = new Map<string, Leader>();
  readonly partitions = new Map<string, Partition>();
  /** The partitions with unfinished records, in the order of their next turns. */
  readonly pending = new Set<Partition>();
  /** The partitions that start no more records, and that the member gives back once their calls have ended. */
  readonly leaving = new Set<Partition>();
  /** The most records that one call takes. */
  readonly #batchSize: number;
  #responses = 0;

  constructor(batchSize: number) {
    this.#batchSize = batchSize;
  }

  get freeSpace(): number {
    return MAX_SIZE - sizeOf([...this.pending]);
  }

  /** Returns undefined while the buffer is full. The gathering partitions get more records, whatever they have. */
  planPoll(gathering: ReadonlySet<Partition>): PollPlan | undefined {
    if (this.freeSpace <= 0) return undefined;
    const pending = [...this.pending].filter((partition) => !gathering.has(partition));
    const probe = sizeOf(pending) >= PREFETCH_SIZE;
    const filled = probe ? pending : pending.filter((partition) => partition.size >= PARTITION_SIZE);
    filled.sort((a, b) => b.size - a.size);
    const paused = [...new Set([...this.leaving, ...filled])];
    const pause = namesToPause(paused);
    return {
      ahead: [...this.leaders.values()].map((leader) => leader.newestId),
      pause,
      maxBytes: probe ? this.#refillBytes() : POLL_BYTES,
      // A whole number of batches leaves no small call at the end.
      maxRecords: probe ? Math.ceil(SMALL_POLL_RECORDS / this.#batchSize) * this.#batchSize : undefined,
      probe,
      overflows: pause.length < paused.length,
    };
  }

  /** A partition gets more if each call takes many records. */
  #refillBytes(): number {
    if (this.#batchSize === 1) return SMALL_POLL_BYTES;
    const share = Math.floor(MAX_SIZE / 2 / this.partitions.size);
    return Math.min(Math.max(share, SMALL_POLL_BYTES), POLL_BYTES);
  }

  /** Forgets a broker's records. The next poll does not name its responses, and so releases them. */
  removeLeader(leader: Leader): void {
    this.leaders.delete(brokerOf(leader.prefix));
    for (const partition of this.partitions.values()) {
      if (partition.leader === leader) this.#remove(partition);
    }
  }

  /**
   * Forgets the records of a partition, after its leader has confirmed their release. Any earlier, the
   * commit of their response would skip them. Redeliveries cannot be released, so they stay.
   */
  removeReleased(partition: Partition): void {
    const { chunks, leader } = partition;
    for (const chunk of chunks) {
      if (!chunk.redelivery) chunk.response.unfinishedChunks--;
    }
    leader.advanced = true;
    this.#remove(partition);

    const redeliveries = chunks.filter(({ redelivery }) => redelivery);
    if (redeliveries.length === 0) return;
    leader.isUnsettled = true;
    if (partition.revoked) return;
    partition.chunks = redeliveries;
    partition.size = redeliveries.reduce((sum, chunk) => sum + chunk.size, 0);
    partition.count = redeliveries.length;
    partition.end = { offset: 0n, sequence: 0 };
    this.partitions.set(partition.name, partition);
    this.pending.add(partition);
  }

  #remove(partition: Partition): void {
    partition.chunks = [];
    partition.leader.open.delete(partition);
    this.partitions.delete(partition.name);
    this.pending.delete(partition);
    this.leaving.delete(partition);
  }

  /** Adds a response, unless it does not continue the earlier ones. That follows a seek or a new leader. */
  add({ id, batches, size }: Polled): boolean {
    const broker = brokerOf(id);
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
    partition.count += batch.records.length;
    if (redelivery) return;
    partition.end = { offset: offsetAt(chunk, chunk.records.length - 1) + 1n, sequence: response.sequence };
    leader.open.add(partition);
  }
}
