// The reader of server-sent events behind Client.stream. Unlike EventSource, it can send a token.

import { type Cluster, sleep } from "./cluster.js";
import { SkeinError } from "./errors.js";
import { closeIdleConnections } from "./http.js";
import { parseEmbedding, parseJSON } from "./json.js";
import { checkOptions, segment } from "./options.js";
import { type DecodeOptions, decodeRecord, encodingQuery, type SkeinRecord, type WireRecord } from "./records.js";

export interface StreamOptions extends DecodeOptions {
  /** "latest" (the default), "earliest", or a time such as "15m" ago. */
  from?: string;
  /** Only records with this key. */
  key?: string;
  /** Only records with all of these headers. */
  headers?: Record<string, string>;
  /** Ends the iteration. */
  signal?: AbortSignal;
}

const HEARTBEAT_MS = 2000;
/** The silence after which a stream is reopened. It grows while that does not help, because the broker may be slow. */
const MIN_SILENCE_MS = 4500;
const MAX_SILENCE_MS = 45_000;
const RECONNECT_MS = 1000;
/** The longest pause after a failure to connect. Many pages may be asking a failing backend for tokens. */
const MAX_RETRY_MS = 8000;

/** Yields the lines of body until it ends, breaks, or has been silent for silenceMs. */
async function* readLines(
  body: ReadableStream<Uint8Array>,
  silenceMs: number,
  onSilence: () => void,
  signal?: AbortSignal,
): AsyncGenerator<string> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  const close = (): void => void reader.cancel().catch(() => {});
  signal?.addEventListener("abort", close);
  try {
    for (let partial = ""; !signal?.aborted;) {
      const timer = setTimeout(() => {
        onSilence();
        close();
      }, silenceMs);
      const chunk = await reader.read().catch(() => undefined);
      clearTimeout(timer);
      if (!chunk?.value) return;
      const lines = decoder.decode(chunk.value, { stream: true }).split("\n");
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? "";
      yield* lines;
    }
  } finally {
    signal?.removeEventListener("abort", close);
    close();
  }
}

/** Options that only the package itself uses. */
interface InternalOptions {
  /** The default is all of them. */
  partitions?: readonly number[];
  /** Called when the broker has had no record to send for a heartbeat's interval. True ends the iteration. */
  endsWhenIdle?: () => boolean;
}

export async function* stream<T>(
  cluster: Cluster,
  topic: string,
  options: StreamOptions,
  { partitions = [], endsWhenIdle }: InternalOptions = {},
): AsyncGenerator<SkeinRecord<T>> {
  checkOptions(options, "from", "key", "headers", "signal", "decode");
  const { key, headers = {}, signal, decode } = options;
  if (("key" in options && typeof key !== "string") || Object.values(headers).some((v) => typeof v !== "string")) {
    throw new TypeError("a filter must be a string; an unset one would select every record");
  }
  const header = Object.entries(headers).map(([name, value]) => `${name}=${value}`);
  const partition = partitions.map(String);
  let { from } = options;
  let lastEventId: string | undefined;
  let silenceMs = MIN_SILENCE_MS;
  let retryMs = RECONNECT_MS;
  while (!signal?.aborted) {
    let broker = "";
    let body: ReadableStream<Uint8Array>;
    try {
      body = await cluster.run({
        method: "GET",
        path: `/topic/${segment(topic)}/stream`,
        query: { ...encodingQuery(decode), heartbeat: `${HEARTBEAT_MS}ms`, from, key, header, partition, lastEventId },
        headers: { Accept: "text/event-stream, */*" }, // not EventSource's, which turns errors into events
        streaming: true,
        inLoop: true,
        outlastsProxy: true,
        onResponse: (_, url) => (broker = url),
        signal,
        parse: (_, response) => {
          if (response.stream && response.headers["content-type"]?.startsWith("text/event-stream"))
            return response.stream;
          response.stream?.cancel().catch(() => {});
          throw new Error("it is not an event stream");
        },
      });
    } catch (error) {
      if (signal?.aborted) return;
      if (!(error instanceof SkeinError)) throw error;
      const isResuming = lastEventId !== undefined;
      if (isResuming && error.reason === "topic-changed") {
        cluster.warn(`stream of ${topic}: the topic was replaced; continuing with its first record`);
        lastEventId = undefined;
        from = "earliest"; // any later start could miss what was written before this reconnect
        continue;
      }
      const mayBeCreatedAgain = isResuming && error.reason === "unknown-topic";
      // A token function may have returned a token that has just expired, or its backend's error message.
      const mayGetValidToken = error.status === 401 && cluster.renewsToken;
      if (!error.transient && !mayGetValidToken && !mayBeCreatedAgain) throw error;
      cluster.warn(`retrying: ${error.message}`);
      await sleep(retryMs * (0.5 + Math.random() / 2), signal);
      retryMs = Math.min(2 * retryMs, MAX_RETRY_MS);
      continue;
    }
    retryMs = RECONNECT_MS;
    const openedAt = performance.now();
    let silent = false;
    let gotRecords = false;
    let event = new Map<string, string>();
    for await (const line of readLines(body, silenceMs, () => (silent = true), signal)) {
      if (signal?.aborted) return;
      if (line === ":" && endsWhenIdle?.()) return;
      if (line !== "") {
        const colon = line.indexOf(":");
        event.set(line.slice(0, colon), line.slice(colon + 2));
        continue;
      }
      const [name, data] = [event.get("event"), event.get("data")];
      lastEventId = event.get("id") ?? lastEventId;
      event = new Map();
      if (name === "position") continue;
      if (data && !name) gotRecords = true;
      if (name) cluster.warn(`stream of ${topic}: ${name}: ${data}`);
      else if (data) yield decodeRecord<T>((decode ? parseEmbedding(data) : parseJSON(data)) as WireRecord, decode);
    }
    const wasHealthy = gotRecords || performance.now() - openedAt > silenceMs + MAX_SILENCE_MS;
    if (wasHealthy) silenceMs = MIN_SILENCE_MS;
    else if (silent) silenceMs = Math.min(2 * silenceMs, MAX_SILENCE_MS);
    if (silent) {
      closeIdleConnections(broker); // they are probably as dead as this one
      cluster.moveOn(broker);
    } else {
      await sleep(RECONNECT_MS, signal);
    }
  }
}
