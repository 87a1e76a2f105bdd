// Puts concurrent produce calls into shared requests.
//
// Calls that are made together are sent at once while their topic has few requests in flight.
// Otherwise they wait for one of those to end. Each call gets the response that it would have got
// alone, and retries by itself.
//
// A key's calls are stored in order, because only its oldest unresolved call can start a request. The
// calls behind it may join that request, in which the broker keeps their order.

import { CallOrder, type Place } from "./call-order.js";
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
}

function asResponse(item: WireOutcome): HttpResponse {
  const { status } = item;
  if (typeof status !== "number") throw new TypeError("an outcome has no status");
  if (status === 200) return { status, headers: {}, text: "", parsed: [item] };
  const headers = { "content-type": PROBLEM, "skein-reason": item.reason, "retry-after": String(item.retryAfter) };
  return { status, headers, text: JSON.stringify(item) };
}

/** Returns a function that runs action once, in the present context of AsyncLocalStorage. */
function bindContext(action: () => Promise<void>): () => void {
  let trigger = (): void => {};
  void new Promise<void>((resolve) => (trigger = resolve)).then(action);
  return trigger;
}

function followsAnother(write: Write): boolean {
  return write.places.some((place) => place.before);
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
    for (const place of write.places) {
      this.#order.leave(place, succeeded);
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

  /** Removes the attempts for one request from the queue. */
  #take(): Attempt[] {
    const batch: Attempt[] = [];
    const now = performance.now();
    const oldest = this.#unresolved.values().next().value ?? this.#sent;
    const isShareable = (write: Write): boolean => write.element !== undefined && now >= this.#unsharedUntil;
    let length = 0;

    const fits = ({ write, request }: Attempt): boolean => {
      const overtakes = this.#sent - oldest >= MAX_OVERTAKING && !this.#unresolved.has(write);
      if (overtakes || batch.length === MAX_WRITES || length >= MAX_LENGTH) return false;
      const first = batch[0];
      if (!first) return this.#requests < (isShareable(write) ? MAX_REQUESTS : MAX_LONE_REQUESTS);
      const sameUser = request.headers.Authorization === first.request.headers.Authorization;
      return sameUser && isShareable(first.write) && isShareable(write);
    };

    for (let head = this.#peek(); head; head = this.#peek()) {
      if (this.#hasExpired(head.write, now)) {
        this.#front.pop();
        head.deliver({ cause: new Error("timed out waiting to be sent"), code: "", sent: false });
        continue;
      }
      if (!fits(head)) break;
      this.#front.pop();
      let next: Attempt | undefined = head;
      do {
        const write: Write = next.write;
        write.blocked = undefined;
        write.deadline = this.#deadlineOf(write);
        if (!this.#unresolved.has(write)) this.#unresolved.set(write, this.#sent++);
        batch.push(next);
        length += write.element?.length ?? 0;
        next = write.places[0]?.after?.call.blocked;
      } while (next && fits(next) && !this.#hasExpired(next.write, now));
    }
    return batch;
  }

  /** Waiting behind calls that succeed does not count toward the timeout, or a long burst for one key would fail. */
  #deadlineOf(write: Write): number {
    let { deadline } = write;
    if (this.#unresolved.has(write)) return deadline;
    for (const { line } of write.places) deadline = Math.max(deadline, line.advancedAt + this.#timeoutMs);
    return deadline;
  }

  #hasExpired(write: Write, now: number): boolean {
    return now > this.#deadlineOf(write) + MIN_ATTEMPT_MS;
  }

  async #run(first: HttpRequest, batch: Attempt[]): Promise<void> {
    const request = batch.length === 1 ? first : this.#combine(first, batch);
    request.deadline = Math.max(...batch.map(({ write }) => write.deadline));
    request.timeoutMs = attemptMs(request.deadline, request.body);
    const outcome = await this.#send(request);
    this.#requests--;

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
    const ordered = batch.some(({ write }) => followsAnother(write));
    const target = ordered ? `${this.path}?ordered=true` : this.path;
    return { ...first, repeated: false, target, headers, body: `[${batch.map(({ write }) => write.element).join()}]` };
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
