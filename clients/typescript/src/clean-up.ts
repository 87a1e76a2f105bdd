// Tells whether a program is still running the code that follows its call of work or consume.
//
// The process's handles cannot show that: a socket looks the same in an idle pool as during a last
// query. Nor can all unsettled promises, because fetch and others leave some behind. So this follows
// the caller itself, from one await to the next:
//
// 1. The last promise that the caller creates before it yields is the one that it awaits.
// 2. When that promise's callback runs, the caller has resumed.
// 3. For code with callbacks, the timers and handles that the caller opens count too, as do their successors.

import { type AsyncHooks, builtin, host } from "./node.js";

interface Resource {
  hasRef?(): boolean;
}

/** The code that continues in the current run of microtasks. Numbers are ids of node:async_hooks. */
export class CleanUp {
  readonly #hook: ReturnType<AsyncHooks["createHook"]> | undefined;
  readonly #resources = new Map<number, Resource>();
  readonly #newPromises = new WeakSet<object>();
  #awaited: number | undefined;
  #resumedBy: number | undefined;
  /** The caller has resumed in this run of microtasks. */
  #resumed = false;

  constructor() {
    const hooks = builtin("async_hooks");
    this.#resume();
    this.#hook = hooks?.createHook({
      init: (id: number, type: string, _trigger: number, resource: Resource) => this.#onInit(hooks, id, type, resource),
      before: (id: number) => {
        if (id === this.#awaited) this.#resume();
      },
      promiseResolve: (id: number) => {
        if (id === this.#awaited) this.#awaited = undefined;
      },
      destroy: (id: number) => this.#resources.delete(id),
    });
    this.#hook?.enable();
  }

  get running(): boolean {
    return this.#awaited !== undefined || [...this.#resources.values()].some((resource) => resource.hasRef?.());
  }

  close(): void {
    this.#hook?.disable();
  }

  #resume(): void {
    this.#resumedBy = this.#awaited;
    this.#awaited = undefined;
    this.#resumed = true;
    host.process?.nextTick(() => (this.#resumed = false));
  }

  #onInit(hooks: AsyncHooks, id: number, type: string, resource: Resource): void {
    const parent = hooks.executionAsyncId();
    if (type !== "PROMISE") {
      if (this.#resumed || this.#resources.has(parent)) this.#resources.set(id, resource);
      return;
    }
    this.#newPromises.add(resource);
    // Older promises resume the caller's own callers. Newer ones belong to the functions that it has called.
    const inNewPromise = this.#newPromises.has(hooks.executionAsyncResource());
    const inCaller = parent === this.#resumedBy || !inNewPromise;
    if (this.#resumed && inCaller) this.#awaited = id;
  }
}
