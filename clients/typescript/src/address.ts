// Tells a dead connection or broker from a slow one. All three are silent, so silence only starts a check:
//
// 1. A request on a reused connection is repeated once on a new one, with the full timeout. A slow broker
//    thus costs a repetition, but no failure.
// 2. If the client knows another broker, it probes this one on a new connection. Any response shows that
//    the broker is alive. Without one, its requests fail and are retried elsewhere.
//
// A name lookup is no silence of the broker. A frozen broker and a slow handshake look the same, though, so a
// probe that ends in a handshake counts only while another broker has not just failed.
//
// A receive that is given up in either way is still read to its end (late.ts).

import {
  ATTEMPT_TIMEOUT_MS,
  closeIdleConnections,
  type Fetch,
  type HttpRequest,
  isSilence,
  type Observer,
  type Outcome,
  send,
  Silence,
  SLOW_BYTES_PER_MS,
  type Step,
} from "./http.js";

/** A broker holds a write for four seconds before it responds that there is no leader. */
const REPEAT_AFTER_MS = 4500;
const REPEAT_AFTER_WAIT_MS = 2500;
const PROBE_AFTER_MS = 2000;
const PROBE_AFTER_WAIT_MS = 500;
const PROBE_TIMEOUT_MS = 2000;
/** How long a slow response, or a failure of the other brokers, makes the client more patient. */
const SLOW_PERIOD_MS = 30_000;
/** A longer body may still be on its way during a silence, and may delay a probe. */
const SMALL_BODY = 64 << 10;
const MAY_WAIT_FOR_MEMORY_BYTES = 4 << 10;

class StaleConnection extends Silence {}

type OnSilence = Observer["onSilence"];

/** Resolves when an exchange ends or check gives up. In the latter case it continues, and onLate gets its outcome. */
function sendAndReadOn(
  start: (onSilence: OnSilence) => Promise<Outcome>,
  check: OnSilence,
  onLate: (outcome: Promise<Outcome>) => void,
): Promise<Outcome> {
  return new Promise((resolve) => {
    let isLate = false;
    const outcome = start((ms, reused) => {
      const cause = isLate ? undefined : check(ms, reused);
      if (cause) {
        isLate = true;
        onLate(outcome);
        resolve({ cause, code: "", sent: true });
      }
      return undefined;
    });
    void outcome.then(resolve);
  });
}

/** The URL of a broker or a load balancer. */
export class Address {
  readonly url: string;
  readonly #fetch: Fetch | undefined;
  /** The client's addresses, including this one. */
  readonly #all: readonly Address[];
  #heardAt = 0;
  #foundDeadAt = 0;
  /** When its latest request ended without a response, if it did. */
  #failedAt = -Infinity;
  #nextProbeAt = 0;
  #slow = { ms: 0, until: 0 };

  constructor(url: string, fetch: Fetch | undefined, all: readonly Address[]) {
    this.url = url;
    this.#fetch = fetch;
    this.#all = all;
  }

  /** Never rejects. It sets the request's broker and repeated fields. */
  async send(request: HttpRequest): Promise<Outcome> {
    request.broker = this.url;
    const outcome = await this.#exchange(request, this.#repeatAfterMs(request));
    const stale = "cause" in outcome && outcome.cause instanceof StaleConnection;
    if (!stale) return outcome;
    request.repeated = true;
    request.timeoutMs = Math.min(request.timeoutMs, request.deadline - performance.now());
    return this.#exchange(request, Infinity);
  }

  #repeatAfterMs({ waitMs = 0, deadline }: HttpRequest): number {
    const now = performance.now();
    const slowMs = now < this.#slow.until ? this.#slow.ms : 0;
    const ms = Math.max(REPEAT_AFTER_MS, waitMs + REPEAT_AFTER_WAIT_MS, waitMs + 2 * slowMs);
    const leavesTime = now + 2 * ms < deadline;
    return leavesTime ? ms : Infinity;
  }

  async #exchange(request: HttpRequest, repeatAfterMs: number): Promise<Outcome> {
    const { waitMs = 0, body = "", uploadLength = body.length, onLate } = request;
    const began = performance.now();
    const uploadMs = Math.max(uploadLength - SMALL_BODY, 0) / SLOW_BYTES_PER_MS;
    const probeAfterMs = Math.max(PROBE_AFTER_MS, waitMs + PROBE_AFTER_WAIT_MS);
    const isBrowser = "origin" in globalThis; // where a gateway's CORS rules may not allow the header
    if (uploadLength > MAY_WAIT_FOR_MEMORY_BYTES && !isBrowser) {
      // A broker that has no memory for the request rejects it before it is given up.
      const limitMs = Math.min(request.timeoutMs, request.patient ? Infinity : repeatAfterMs + uploadMs);
      request.headers = { ...request.headers, "Client-Timeout": String(Math.floor(limitMs)) };
    }
    const checkSilence = (ms: number, reused: boolean): Silence | undefined => {
      const silentMs = ms - uploadMs;
      if (request.patient || silentMs < 0) return undefined;
      if (this.#foundDeadAt > Math.max(began, this.#heardAt)) return new Silence("the broker does not respond");
      if (reused && silentMs >= repeatAfterMs) return new StaleConnection();
      if (this.#all.length > 1 && silentMs >= probeAfterMs) void this.#probe();
      return undefined;
    };

    // An exchange that stays open gets a copy, because a repetition shortens the request's timeout.
    const outcome = await (onLate
      ? sendAndReadOn((onSilence) => this.#send({ ...request }, onSilence), checkSilence, onLate)
      : this.#send(request, checkSilence));
    this.#failedAt = "cause" in outcome ? performance.now() : -Infinity;
    // Whatever broke this connection, such as a gateway that lost its state, probably broke the others.
    if (isSilence(outcome)) closeIdleConnections(this.url);
    return outcome;
  }

  async #send(request: HttpRequest, onSilence: OnSilence): Promise<Outcome> {
    let began = performance.now();
    const observer: Observer = {
      onStep: () => (began = performance.now()),
      onProgress: () => (this.#heardAt = performance.now()),
      onSilence,
    };
    const outcome = await send(`${this.url}/v1${request.target}`, request, this.#fetch, observer);
    const now = performance.now();
    const ms = now - began - (request.waitMs ?? 0);
    if ("status" in outcome && ms > REPEAT_AFTER_WAIT_MS) this.#slow = { ms, until: now + SLOW_PERIOD_MS };
    return outcome;
  }

  async #probe(): Promise<void> {
    const began = performance.now();
    if (began < this.#nextProbeAt) return;
    this.#nextProbeAt = Infinity;
    closeIdleConnections(this.url);
    const request = { method: "GET", headers: {}, timeoutMs: ATTEMPT_TIMEOUT_MS, deadline: Infinity };
    let lastStep: Step = "unknown";
    const observer: Observer = {
      onStep: (step) => (lastStep = step),
      onSilence: (ms) => (ms >= PROBE_TIMEOUT_MS ? new Silence() : undefined),
    };
    const outcome = await send(`${this.url}/healthz/live`, request, this.#fetch, observer);
    // A refused connection proves nothing: a broker that shuts down still responds to its open requests.
    const isDead = isSilence(outcome) && this.#heardAt < began && this.#silenceMeansDead(lastStep);
    if (isDead) this.#foundDeadAt = performance.now();
    this.#nextProbeAt = began + PROBE_AFTER_MS;
  }

  #silenceMeansDead(step: Step): boolean {
    if (step === "name lookup") return false;
    if (step === "connection" || step === "response") return true;
    const recently = performance.now() - SLOW_PERIOD_MS;
    return this.#all.some((other) => other !== this && other.#failedAt < recently);
  }
}
