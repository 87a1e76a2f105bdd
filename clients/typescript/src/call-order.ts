// Keeps the unresolved produce calls of each record key in the order in which they were made.

interface Line<T> {
  key: string;
  last?: Place<T>;
  /** No call of this line times out before this. */
  deadline: number;
}

/** A call's place in the line of one key. A batch has a place for each of its keys. */
export interface Place<T> {
  readonly call: T;
  readonly line: Line<T>;
  before?: Place<T>;
  after?: Place<T>;
}

/** A linked list of calls for each key that has any. */
export class CallOrder<T> {
  readonly #lines = new Map<string, Line<T>>();

  join(key: string, call: T): Place<T> {
    const line = this.#lines.get(key) ?? { key, deadline: 0 };
    const place: Place<T> = { call, line, before: line.last, after: undefined };
    if (line.last) line.last.after = place;
    else this.#lines.set(key, line);
    line.last = place;
    return place;
  }

  /** If the call was the first of its line, the others get at least until deadline. */
  leave({ line, before, after }: Place<T>, deadline: number): void {
    if (before) before.after = after;
    if (after) after.before = before;
    else line.last = before;
    if (!line.last) this.#lines.delete(line.key);
    else if (!before) line.deadline = Math.max(line.deadline, deadline);
  }
}
