// Stops workers at SIGINT and SIGTERM, without taking the signals from the host program.

import { host } from "./node.js";

/** npm forwards a Ctrl-C that its child has also received. That is not a second signal. */
const ECHO_MS = 500;
/** How long a program has to close its servers after its workers have stopped. */
const SERVER_GRACE_MS = 5000;

const workers = new Set<() => void>();
const listeners = ["SIGINT", "SIGTERM"].map((name) => ({ name, listener: () => onSignal(name) }));
let received: { name: string; at: number; hostListens: boolean } | undefined;

function onSignal(name: string): void {
  if (!received) {
    // The listener stays, because signal-exit ends the process once only its own are left.
    received = { name, at: performance.now(), hostListens: host.process?.listenerCount(name) !== 1 };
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
  if (host.process?.listenerCount(name) === 0) host.process.kill(host.process.pid, name);
}

/** The signal would have ended a server that does not listen for it, had there been no worker. */
function endServers(name: string): void {
  const timer: unknown = setTimeout(() => {
    if (host.process?.getActiveResourcesInfo?.().includes("TCPServerWrap")) raise(name);
  }, SERVER_GRACE_MS);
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
    if (workers.size > 0) return;
    removeListeners();
    if (received && !received.hostListens) endServers(received.name);
    received = undefined;
  };
}
