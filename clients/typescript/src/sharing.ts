// Puts concurrent produce calls into shared requests.
//
// Calls that are made together are sent at once while their topic has few requests in flight.
// Otherwise they wait for one of those to end. Each call gets the response that it would have got
// alone, and retries by itself.
//
// A key's calls are stored in order, because only its oldest unresolved call can start a request. The
// calls behind it may join that request, in which the broker keeps their order. A call's timeout
// starts again whenever its line advances, so a long line is slow but does not fail.
//
// Batches and large records gain nothing from sharing, so they share only to keep a line moving.

import { CallOrder, type Place } from "./call-order.js";
import {
  attemptMs,
  type HttpRequest,
  type HttpResponse,
  MAX_TIMEOUT_MS,
  MIN_ATTEMPT_MS,
  type Outcome,
  PROBLEM,
  timedOut,
} from "./http.js";
import { parseJSON } from "./json.js";

const MAX_WRITES = 128;
const MAX_RECORDS = 16384;
const MAX_SMALL_LENGTH = 32 << 10;
const MAX_LENGTH = 256 << 10;
/** Applies to calls that would otherwise wait for the request. */
const MAX_LINE_LENGTH = 4 << 20;
/**
 * An upload shows no progress, so a long one would hide a dead connection. A shared request therefore gets no
 * more time than one of MAX_LENGTH, and is only as long as the link has lately carried in this time.
 */
const UPLOAD_MS = 2000;
const MAX_REQUESTS = 4;
/** Applies to requests that do not start with a small call. */
const MAX_LONE_REQUESTS = 64;
/** How long calls go alone after a shared request has timed out or was rejected. */
const UNSHARED_MS = 10_000;
/**
 * Calls that may be sent while an earlier one is unresolved. A partition remembers 10,000 idempotency
 * keys by default, and must still know that call's key when it is retried.
 */
const MAX_OVERTAKING = 5000;

/** A produce call, as a part of a shared request. */
export interface Element {
  body: string;
  records: number;
  fields: object;
}

/** A produce call, through all of its attempts. */
export interface Write {
  /** Its form in a shared request, if it has one. */
  element?: Element;
  deadline: number;
  /** Bounds deadline once the call was sent, because brokers forget its idempotency key. */
  lastDeadline: number;
  places: Place<Write>[];
  /** Its next attempt, while that waits for an earlier call of its key. */
  blocked?: Attempt;
}

interface Attempt {
  write: Write;
  request: HttpRequest;
  deliver: (outcome: Outcome) => void;
  /** Sends a write that never shares a request. */
  sendAlone?: () => void;
}

interface WireOutcome {
  status: number;
  reason?: string;
  retryAfter?: number;
  records?: unknown[];
}

function encode({ body, records, fields }: Element): string {
  // The broker recognizes a repetition by the exact text of the records.
  const content = records === 1 ? `"record":${body.slice(1, -1)}` : `"records":${body}`;
  return `{${content},${JSON.stringify(fields).slice(1, -1)}}`;
}

function asResponse(item: WireOutcome): HttpResponse {
  const { status } = item;
  if (typeof status !== "number") throw new TypeError("an outcome has no status");
  if (status === 200) return { status, headers: {}, text: "", parsed: item.records ?? [item] };
  const headers = { "content-type": PROBLEM, "skein-reason": item.reason, "retry-after": String(item.retryAfter) };
  return { status, headers, text: JSON.stringify(item) };
}

/** Returns a function that runs action once, in the present context of AsyncLocalStorage. */
function bindContext(action: () => Promise<void>): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  void promise.then(action);
  return resolve;
}

function followsAnother(write: Write): boolean {
  return write.places.some((place) => place.before);
}

function isBatch({ element }: Write): boolean {
  return element !== undefined && element.records > 1;
}

function isSmall({ element }: Write): boolean {
  return element?.records === 1 && element.body.length <= MAX_SMALL_LENGTH;
}

function lengthOf(batch: Attempt[]): number {
  return batch.reduce((sum, { request }) => sum + (request.body?.length ?? 0), 0);
}

/** Credits a call with the progress of its lines, and returns its deadline. */
export function renew(write: Write): number {
  for (const { line } of write.places) {
    write.deadline = Math.max(write.deadline, Math.min(line.deadline, write.lastDeadline));
  }
  return write.deadline;
}

/** The produce calls for one topic. */
export class Lane {
  calls = 0;
  readonly path: string;
  readonly #timeoutMs: number;
  readonly #order = new CallOrder<Write>();
  readonly #send: (request: HttpRequest) => Promise<Outcome>;
  // The queue is two stacks, because shift is slow on a long array. Unresolved calls go to the
  // front, so that they never wait behind calls that wait for them.
  #front: Attempt[] = [];
  #back: Attempt[] = [];
  /** The value of #sent at each call's first attempt, in ascending order. */
  readonly #unresolved = new Map<Write, number>();
  #sent = 0;
  #requests = 0;
  #unsharedUntil = 0;
  #maxLineLength = MAX_LINE_LENGTH;
  #lengthPerUpload = MAX_LENGTH;
  #scheduled = false;

  /** send chooses the broker, and records it in the request. */
  constructor(path: string, timeoutMs: number, send: (request: HttpRequest) => Promise<Outcome>) {
    this.path = path;
    this.#timeoutMs = timeoutMs;
    this.#send = send;
  }

  /** Gives a call its place behind the earlier calls with any of its keys. */
  begin(write: Write, keys: string[]): void {
    this.calls++;
    for (const key of keys) write.places.push(this.#order.join(key, write));
  }

  attempt(write: Write, request: HttpRequest): Promise<Outcome> {
    return new Promise((deliver) => {
      const attempt: Attempt = { write, request, deliver };
      if (write.element === undefined) attempt.sendAlone = bindContext(() => this.#run(request, [attempt]));
      this.#enqueue(attempt);
      this.#schedule();
    });
  }

  end(write: Write, succeeded: boolean): void {
    this.calls--;
    this.#unresolved.delete(write);
    // After a failure, the calls behind it still inherit the time that it has gained in its other lines.
    const deadline = succeeded ? performance.now() + this.#timeoutMs : renew(write);
    for (const place of write.places) {
      this.#order.leave(place, deadline);
      const next = place.after?.call.blocked;
      if (next) this.#enqueue(next);
    }
    this.#schedule();
  }

  #enqueue(attempt: Attempt): void {
    const { write } = attempt;
    write.blocked = followsAnother(write) ? attempt : undefined;
    if (write.blocked) return;
    const stack = this.#unresolved.has(write) ? this.#front : this.#back;
    stack.push(attempt);
  }

  #schedule(): void {
    if (this.#scheduled || this.#front.length + this.#back.length === 0) return;
    this.#scheduled = true;
    void Promise.resolve().then(() => {
      this.#scheduled = false;
      for (let batch = this.#take(); batch[0]; batch = this.#take()) {
        this.#requests++;
        if (batch[0].sendAlone) batch[0].sendAlone();
        else void this.#run(batch[0].request, batch);
      }
    });
  }

  #peek(): Attempt | undefined {
    if (this.#front.length === 0) {
      this.#front = this.#back.reverse();
      this.#back = [];
    }
    return this.#front.at(-1);
  }

  #mayShare(write: Write, now: number): boolean {
    if (write.element === undefined || now < this.#unsharedUntil) return false;
    return isSmall(write) || write.places.some(({ before, after }) => before ?? after);
  }

  /** Removes the attempts for one request from the queue. */
  #take(): Attempt[] {
    const batch: Attempt[] = [];
    const taken = new Set<Write>();
    const now = performance.now();
    const oldest = this.#unresolved.values().next().value ?? this.#sent;
    const hasExpired = (write: Write): boolean => now > renew(write) + MIN_ATTEMPT_MS;
    const lineLength = Math.min(this.#maxLineLength, this.#lengthPerUpload);
    let length = 0;
    let records = 0;

    const fits = ({ write, request }: Attempt): boolean => {
      const overtakes = this.#sent - oldest >= MAX_OVERTAKING && !this.#unresolved.has(write);
      if (overtakes || batch.length === MAX_WRITES) return false;
      const mayShare = this.#mayShare(write, now);
      const first = batch[0];
      if (!first) return this.#requests < (mayShare && isSmall(write) ? MAX_REQUESTS : MAX_LONE_REQUESTS);
      if (!write.element || !mayShare || !this.#mayShare(first.write, now)) return false;
      const maxLength = isSmall(write) && !followsAnother(write) ? MAX_LENGTH : lineLength;
      const hasRoom = length + write.element.body.length <= maxLength && records + write.element.records <= MAX_RECORDS;
      return hasRoom && request.headers.Authorization === first.request.headers.Authorization;
    };

    const add = (attempt: Attempt): void => {
      const { write } = attempt;
      write.blocked = undefined;
      if (!this.#unresolved.has(write)) {
        this.#unresolved.set(write, this.#sent++);
        write.lastDeadline = now + MAX_TIMEOUT_MS;
      }
      batch.push(attempt);
      taken.add(write);
      length += write.element?.body.length ?? 0;
      records += write.element?.records ?? 0;
    };

    /** Adds the calls directly behind one, if they wait only for calls in this request. */
    const addFollowers = ({ write }: Attempt): void => {
      for (const { after } of write.places) {
        const next = after?.call.blocked;
        if (!next || !fits(next)) continue;
        const isNext = next.write.places.every(({ before }) => !before || taken.has(before.call));
        if (isNext && !hasExpired(next.write)) add(next);
      }
    };

    let followed = 0;
    for (let head = this.#peek(); head; head = this.#peek()) {
      if (hasExpired(head.write)) {
        this.#front.pop();
        head.deliver({ cause: new Error("timed out waiting to be sent"), code: "", sent: false });
        continue;
      }
      if (!fits(head)) break;
      this.#front.pop();
      add(head);
      for (; followed < batch.length; followed++) addFollowers(batch[followed] as Attempt);
    }
    return batch;
  }

  async #run(first: HttpRequest, batch: Attempt[]): Promise<void> {
    const request = batch.length === 1 ? first : this.#combine(first, batch);
    request.deadline = Math.max(...batch.map(({ write }) => write.deadline));
    const length = lengthOf(batch);
    request.uploadLength = batch.length === 1 ? length : Math.min(length, MAX_LENGTH);
    request.timeoutMs = attemptMs(request.deadline, request.uploadLength);
    const began = performance.now();
    const outcome = await this.#send(request);
    this.#requests--;
    if (length > MAX_SMALL_LENGTH && "status" in outcome && outcome.status === 200) {
      this.#lengthPerUpload = Math.max((length * UPLOAD_MS) / (performance.now() - began), MAX_LENGTH);
    }

    const outcomes = batch.length === 1 ? [outcome] : this.#split(outcome, batch);
    for (const [i, attempt] of batch.entries()) {
      const own = outcomes[i];
      attempt.request.broker = request.broker;
      attempt.request.repeated ||= request.repeated;
      if (own) attempt.deliver(own);
      else this.#enqueue(attempt);
    }
    this.#schedule();
  }

  #combine(first: HttpRequest, batch: Attempt[]): HttpRequest {
    const headers: Record<string, string> = { ...first.headers, "Content-Type": "application/json" };
    delete headers["Idempotency-Key"];
    const writes = batch.map(({ write }) => write);
    const query: string[] = [];
    if (writes.some(followsAnother)) query.push("ordered=true");
    if (writes.some(isBatch)) query.push("batches=true");
    const target = query.length > 0 ? `${this.path}?${query.join("&")}` : this.path;
    const body = `[${writes.map(({ element }) => element && encode(element)).join()}]`;
    return { ...first, repeated: false, target, headers, body };
  }

  /** Returns the outcome of each write, or none if they must go alone. */
  #split(outcome: Outcome, batch: Attempt[]): Outcome[] {
    // One stalled partition would otherwise fail every retry of the other calls too.
    if (timedOut(outcome)) this.#stopSharing();
    if ("cause" in outcome) {
      // That is all that a page learns when a gateway rejects the CORS preflight.
      if (outcome.cause instanceof TypeError && outcome.code === "") this.#stopSharing();
      // The rejection of an unread body can arrive as a reset.
      if (lengthOf(batch) > MAX_LENGTH) this.#shareLess(batch);
      return batch.map(() => outcome);
    }
    if (outcome.status >= 500) return batch.map(() => outcome);
    if (outcome.status < 200 || outcome.status >= 300) {
      this.#shareLess(batch);
      return [];
    }
    try {
      const items = parseJSON(outcome.text) as WireOutcome[];
      if (items.length !== batch.length) throw new TypeError("expected an outcome for each write");
      const responses = items.map(asResponse);
      for (const { headers } of responses) headers["skein-warning"] = outcome.headers["skein-warning"];
      return responses;
    } catch (cause) {
      return batch.map(() => ({ cause, code: "", sent: true }));
    }
  }

  /** Gives up the likeliest cause of a rejection. Proxies limit the size of a body. */
  #shareLess(rejected: Attempt[]): void {
    const length = lengthOf(rejected);
    if (length > MAX_LENGTH) {
      this.#maxLineLength = Math.max(length / 4, MAX_LENGTH);
    } else {
      this.#stopSharing();
    }
  }

  #stopSharing(): void {
    this.#unsharedUntil = performance.now() + UNSHARED_MS;
  }
}
