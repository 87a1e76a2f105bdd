// Stops workers at SIGINT and SIGTERM, without taking the signals from the host program.

import { CleanUp } from "./clean-up.js";
import { host } from "./node.js";

/** npm forwards a Ctrl-C that its child has also received. That is not a second signal. */
const ECHO_MS = 500;
/** How long a program has to end by itself after its workers have stopped. */
const EXIT_GRACE_MS = 5000;

/** Counts the handlers that still run although their worker or consumer no longer waits for them. */
export const abandoned = { handlers: 0 };

const workers = new Set<() => void>();
const listeners = ["SIGINT", "SIGTERM"].map((name) => ({ name, listener: () => onSignal(name) }));
let received: { name: string; at: number; hostListens: boolean; cleanUps: CleanUp[] } | undefined;

/**
 * Leaves out the listeners of signal-exit, which execa and others load. They do not handle a signal,
 * but end the process if no other listener is left. Its versions 3 and 4 each publish their number.
 */
function countListeners(name: string): number {
  if (!host.process) return 0;
  const version3 = Reflect.get(host.process, "__signal_exit_emitter__") as { count?: number } | undefined;
  const version4 = Reflect.get(globalThis, Symbol.for("signal-exit emitter")) as { count?: number } | undefined;
  return host.process.listenerCount(name) - (version3?.count ?? 0) - (version4?.count ?? 0);
}

function onSignal(name: string): void {
  if (!received) {
    // The listener stays, because signal-exit ends the process once only its own are left.
    received = { name, at: performance.now(), hostListens: countListeners(name) !== 1, cleanUps: [] };
    for (const stop of workers) stop();
  } else if (performance.now() - received.at >= ECHO_MS) {
    removeListeners();
    raise(name);
  }
}

function removeListeners(): void {
  for (const { name, listener } of listeners) host.process?.off?.(name, listener);
}

/** Ends the process by a signal, unless the host listens for it. */
function raise(name: string): void {
  if (countListeners(name) === 0) host.process?.kill(host.process.pid, name);
}

/**
 * Ends a program that a server or a hung handler keeps alive, as the signal would have without a worker.
 * The code that follows each worker may take as long as it needs.
 */
function endAfterGrace(name: string, cleanUps: CleanUp[]): void {
  const timer = setInterval(() => {
    if (cleanUps.some((cleanUp) => cleanUp.running)) return;
    clearInterval(timer);
    for (const cleanUp of cleanUps) cleanUp.close();
    const serving = host.process?.getActiveResourcesInfo?.().includes("TCPServerWrap");
    if (serving || abandoned.handlers > 0) raise(name);
  }, EXIT_GRACE_MS);
  (timer as { unref?: () => void }).unref?.();
}

/** Calls stop at the first signal. Returns the function to call when the worker has ended. */
export function stopOnSignals(stop: () => void): () => void {
  if (workers.size === 0) {
    for (const { name, listener } of listeners) host.process?.prependListener?.(name, listener);
  }
  workers.add(stop);
  if (received) stop();
  return () => {
    workers.delete(stop);
    const unhandled = received?.hostListens ? undefined : received;
    unhandled?.cleanUps.push(new CleanUp());
    if (workers.size > 0) return;
    removeListeners();
    if (unhandled) endAfterGrace(unhandled.name, unhandled.cleanUps);
    received = undefined;
  };
}
