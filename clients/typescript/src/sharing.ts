// Puts concurrent produce calls into shared requests.
//
// Calls that are made together are sent at once while their topic has few requests in flight.
// Otherwise they wait for one of those to end. Each call gets the response that it would have got
// alone, and retries by itself.

import {
  attemptMs,
  type HttpRequest,
  type HttpResponse,
  MIN_ATTEMPT_MS,
  type Outcome,
  PROBLEM,
  timedOut,
} from "./http.js";
import { parseJSON } from "./json.js";

const MAX_WRITES = 128;
const MAX_LENGTH = 256 << 10;
const MAX_REQUESTS = 4;
/** Applies to calls that cannot share a request. */
const MAX_LONE_REQUESTS = 64;
/** How long calls go alone after a shared request has timed out, or an older broker rejected it. */
const UNSHARED_MS = 10_000;
/**
 * Calls that may be sent while an earlier one is unresolved. A partition remembers 10,000 idempotency
 * keys by default, and must still know that call's key when it is retried.
 */
const MAX_OVERTAKING = 5000;

/** A produce call, through all of its attempts. */
export interface Write {
  /** Its form in a shared request, if it has one. */
  element?: string;
  deadline: number;
}

interface Attempt {
  write: Write;
  request: HttpRequest;
  deliver: (outcome: Outcome) => void;
}

interface WireOutcome {
  status: number;
  reason?: string;
  retryAfter?: number;
}

function asResponse(item: WireOutcome): HttpResponse {
  const { status } = item;
  if (typeof status !== "number") throw new TypeError("an outcome has no status");
  if (status === 200) return { status, headers: {}, text: "", parsed: [item] };
  const headers = { "content-type": PROBLEM, "skein-reason": item.reason, "retry-after": String(item.retryAfter) };
  return { status, headers, text: JSON.stringify(item) };
}

/** The produce calls for one topic. */
export class Lane {
  calls = 0;
  readonly path: string;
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
  #scheduled = false;

  /** send chooses the broker, and records it in the request. */
  constructor(path: string, send: (request: HttpRequest) => Promise<Outcome>) {
    this.path = path;
    this.#send = send;
  }

  attempt(write: Write, request: HttpRequest): Promise<Outcome> {
    return new Promise((deliver) => {
      const stack = this.#unresolved.has(write) ? this.#front : this.#back;
      stack.push({ write, request, deliver });
      this.#schedule();
    });
  }

  end(write: Write): void {
    this.#unresolved.delete(write);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#scheduled || this.#front.length + this.#back.length === 0) return;
    this.#scheduled = true;
    void Promise.resolve().then(() => {
      this.#scheduled = false;
      for (let batch = this.#take(); batch[0]; batch = this.#take()) void this.#run(batch[0].request, batch);
    });
  }

  #peek(): Attempt | undefined {
    if (this.#front.length === 0) {
      this.#front = this.#back.reverse();
      this.#back = [];
    }
    return this.#front.at(-1);
  }

  #take(): Attempt[] {
    const batch: Attempt[] = [];
    const now = performance.now();
    const oldest = this.#unresolved.values().next().value ?? this.#sent;
    let length = 0;
    for (let next = this.#peek(); next && batch.length < MAX_WRITES && length < MAX_LENGTH; next = this.#peek()) {
      const { write, request } = next;
      if (now > write.deadline + MIN_ATTEMPT_MS) {
        this.#front.pop();
        next.deliver({ cause: new Error("timed out waiting to be sent"), code: "", sent: false });
        continue;
      }
      const shareable = write.element !== undefined && now >= this.#unsharedUntil;
      const fits = batch[0]
        ? shareable && request.headers.Authorization === batch[0].request.headers.Authorization
        : this.#requests < (shareable ? MAX_REQUESTS : MAX_LONE_REQUESTS);
      if (!fits) break;
      if (!this.#unresolved.has(write)) {
        if (this.#sent - oldest >= MAX_OVERTAKING) break;
        this.#unresolved.set(write, this.#sent++);
      }
      this.#front.pop();
      batch.push(next);
      length += write.element?.length ?? 0;
      if (!shareable) break;
    }
    return batch;
  }

  async #run(first: HttpRequest, batch: Attempt[]): Promise<void> {
    const request = batch.length === 1 ? first : this.#combine(first, batch);
    request.timeoutMs = attemptMs(Math.max(...batch.map(({ write }) => write.deadline)), request.body);
    this.#requests++;
    const outcome = await this.#send(request);
    this.#requests--;

    const outcomes = batch.length === 1 ? [outcome] : this.#split(outcome, batch);
    for (const [i, attempt] of batch.entries()) {
      const own = outcomes[i];
      attempt.request.broker = request.broker;
      if (own) attempt.deliver(own);
      else this.#front.push(attempt);
    }
    this.#schedule();
  }

  #combine(first: HttpRequest, batch: Attempt[]): HttpRequest {
    const headers: Record<string, string> = { ...first.headers, "Content-Type": "application/json" };
    delete headers["Idempotency-Key"];
    return { ...first, target: this.path, headers, body: `[${batch.map(({ write }) => write.element).join()}]` };
  }

  /** Returns the outcome of each write, or none if they must go alone. */
  #split(outcome: Outcome, batch: Attempt[]): Outcome[] {
    // One stalled partition would otherwise fail every retry of the other calls too.
    if (timedOut(outcome)) this.#stopSharing();
    if ("cause" in outcome) {
      // That is all that a page learns when an older broker rejects the CORS preflight.
      if (outcome.cause instanceof TypeError && outcome.code === "") this.#stopSharing();
      return batch.map(() => outcome);
    }
    if (outcome.status >= 500) return batch.map(() => outcome);
    if (outcome.status < 200 || outcome.status >= 300) {
      this.#stopSharing();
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

  #stopSharing(): void {
    this.#unsharedUntil = performance.now() + UNSHARED_MS;
  }
}
