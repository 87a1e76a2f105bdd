import { setImmediate } from "node:timers";

const STEP_MS = 5;

/**
 * Replaces the global timers and performance.now for one test. Time advances with each turn of the event loop, so an
 * exchange with a server in this process takes a few steps, however busy the machine is.
 * @param {import("node:test").TestContext} t
 */
export function useVirtualTime(t) {
  let now = 0;
  let running = true;
  /** @type {Set<{ at: number, ms: number, repeats: boolean, callback: () => void }>} */
  const timers = new Set();
  const starter =
    (/** @type {boolean} */ repeats) =>
    (/** @type {(arg: unknown) => void} */ action, ms = 0, arg = undefined) => {
      const callback = () => action(arg);
      const timer = { at: now + ms, ms, repeats, callback, unref() {}, refresh() {} };
      timers.add(timer);
      return timer;
    };
  const clear = (/** @type {never} */ timer) => timers.delete(timer);

  function step() {
    now += STEP_MS;
    for (const timer of timers) {
      if (timer.at > now) continue;
      timer.at += timer.ms;
      if (!timer.repeats) timers.delete(timer);
      timer.callback();
    }
    if (running) setImmediate(step);
  }

  t.mock.method(performance, "now", () => now);
  t.mock.method(globalThis, "setTimeout", starter(false));
  t.mock.method(globalThis, "setInterval", starter(true));
  t.mock.method(globalThis, "clearTimeout", clear);
  t.mock.method(globalThis, "clearInterval", clear);
  t.after(() => (running = false));
  step();
}
