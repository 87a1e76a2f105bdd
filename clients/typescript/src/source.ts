// The requests with which a worker gets and keeps the jobs of its queue.

import type { Call, Cluster } from "./cluster.js";
import { SkeinError } from "./errors.js";
import { ATTEMPT_TIMEOUT_MS, LONG_POLL_MS } from "./http.js";
import { LateReceives } from "./late.js";
import { topicList, type Topics } from "./options.js";
import { backlogCall, type Delivery, extensionFields, receiveCall, settleCall } from "./queue.js";
import type { Job } from "./records.js";

export const RETRY_PAUSE_MS = 250;
const DEFAULT_LEASE_MS = 30_000;

/** A queue's topics. */
export class Source<T> {
  readonly queue: string;
  /** The latest lease. */
  leaseMs: number;
  /** The queue repeats no job that has started, as of the latest jobs. */
  atMostOnce = false;
  /** The credentials of the latest request. */
  authorization: string | undefined;
  readonly late: LateReceives;
  readonly #cluster: Cluster;
  readonly #topics: string[];
  /** Replaces the queue's setting. */
  readonly #ownLeaseMs: number | undefined;
  readonly #decode: boolean;
  /** A receive has succeeded, so a missing queue was removed. */
  #joined = false;
  #removed = false;
  #failing = false;
  #clusterId: string | undefined;

  constructor(cluster: Cluster, queue: string, topic: Topics, leaseMs: number | undefined, decode: boolean) {
    this.queue = queue;
    this.leaseMs = leaseMs ?? DEFAULT_LEASE_MS;
    this.late = new LateReceives(cluster);
    this.#cluster = cluster;
    this.#topics = topicList(topic);
    this.#ownLeaseMs = leaseMs;
    this.#decode = decode;
  }

  warn(text: string, cause?: unknown): void {
    this.#cluster.warn(`queue ${this.queue}: ${text}`, cause);
  }

  send<R>(call: Call<R>, singleAttemptMs?: number): Promise<R> {
    call.singleAttemptMs = singleAttemptMs;
    call.outlastsProxy = true;
    call.inLoop = true;
    call.onResponse = ({ headers }) => this.#observeCluster(headers["skein-cluster-id"]);
    call.onAuthorized = (header) => (this.authorization = header);
    return this.#cluster.run(call);
  }

  /** Returns undefined after a failure that may pass. The acks must then be repeated. */
  async receive(limit: number, acks: Job[]): Promise<Delivery<T> | undefined> {
    const began = performance.now();
    const hadJoined = this.#joined;
    let delivery: Delivery<T>;
    try {
      delivery = await this.#receive(limit, acks);
    } catch (error) {
      const clusterIsNew = hadJoined && !this.#joined;
      if (!clusterIsNew) this.#tolerate(error);
      return undefined;
    }
    this.#joined = true;
    this.#removed = this.#failing = false;
    this.leaseMs = delivery.leaseMs || this.leaseMs;
    const { jobs } = delivery;
    if (jobs.length > 0) this.atMostOnce = delivery.atMostOnce;
    if (delivery.created) await this.#announce();

    // After a slow transfer or a blocked event loop, another worker may have these jobs by now.
    if (jobs.length > 0 && performance.now() - began > this.leaseMs / 2) {
      const lost = await this.extend(jobs);
      delivery.jobs = jobs.filter((job) => !lost?.includes(job));
    }
    return delivery;
  }

  /** Returns the jobs whose leases are lost, or undefined if the attempt failed. */
  async extend(jobs: Job[], started = true): Promise<Job[] | undefined> {
    const fields = extensionFields(this.leaseMs, started);
    const timeoutMs = Math.min(Math.max(this.leaseMs / 4, 1000), ATTEMPT_TIMEOUT_MS);
    try {
      return await this.send(settleCall("extend", jobs, fields), timeoutMs);
    } catch (error) {
      const failure = error instanceof SkeinError ? error : undefined;
      if (failure?.reason === "lease-lost" || failure?.reason === "unknown-queue") return jobs;
      if (!failure?.transient) this.#cluster.warnOnce(`queue ${this.queue}: extending leases: ${String(error)}`);
      return undefined;
    }
  }

  async #receive(maxRecords: number, acks: Job[]): Promise<Delivery<T>> {
    const call = receiveCall<T>(this.queue, this.#topics, {
      maxRecords,
      waitMs: this.#joined && acks.length === 0 ? LONG_POLL_MS : 0,
      leaseMs: this.#ownLeaseMs,
      mustExist: this.#joined,
      decode: this.#decode,
      acks,
    });
    // A stopping worker lets its receive end, because an aborted one could strand leased jobs.
    return this.send(this.late.watch(call), ATTEMPT_TIMEOUT_MS + LONG_POLL_MS);
  }

  /** A new cluster at the same address has never had the queue, so the worker joins as it did at its start. */
  #observeCluster(id: string | undefined): void {
    if (!id || id === this.#clusterId) return;
    if (this.#clusterId) {
      this.warn("the cluster is new; joining it");
      this.#joined = false;
      this.#removed = false;
    }
    this.#clusterId = id;
  }

  #tolerate(error: unknown): void {
    if (!(error instanceof SkeinError)) throw error;
    if (error.reason === "unknown-queue") {
      const topics = this.#topics.join();
      if (!this.#removed) this.warn(`it was deleted or no longer reads ${topics}; waiting until it is back`);
      this.#removed = true;
      return;
    }
    const missingTopic = error.status === 404 && this.#cluster.reached;
    if (!error.transient && !missingTopic) throw error;
    if (!this.#failing) this.warn(`retrying: ${error.message}`);
    this.#failing = true;
  }

  async #announce(): Promise<void> {
    // Briefly, because leased jobs are waiting.
    const backlog = await this.send(backlogCall(this.queue), RETRY_PAUSE_MS).catch(() => undefined);
    this.warn(`created for ${this.#topics.join()}; its backlog is ${backlog ?? "unknown"}`);
  }
}
