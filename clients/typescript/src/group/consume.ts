// The loops of Client.consume, consumeBatches and records. See session.ts for the design.

import type { Cluster } from "../cluster.js";
import { Lifetime, type Warn } from "../lifetime.js";
import { checkOptions } from "../options.js";
import { Member } from "./member.js";
import type { GroupRecord } from "./record.js";
import { Retries } from "./retries.js";
import { Session } from "./session.js";
import { type RecordsOptions, resolveSettings, type Settings } from "./settings.js";
import { type BatchHandler, Unprocessed } from "./turn.js";
import { Watchdog } from "./watchdog.js";

export function consume<T>(
  cluster: Cluster,
  settings: Settings,
  lifetime: Lifetime,
  handler: BatchHandler<T>,
): Promise<void> {
  const member = new Member(cluster, settings);
  const warn: Warn = (text, cause) => member.warn(text, cause);
  const retries = new Retries(settings, member);
  const watchdog = new Watchdog(settings, member, retries);
  const context = { settings, member, retries, watchdog, lifetime, handler };
  return lifetime.run("records", warn, () => new Session(context).run());
}

/** A call of the iterator's handler, which lasts until the loop asks for the next record. */
interface Offer<T> {
  record: GroupRecord<T>;
  finish(): void;
  decline(error: Unprocessed): void;
}

export async function* iterate<T>(
  cluster: Cluster,
  group: string,
  topic: string | readonly string[],
  options: RecordsOptions,
): AsyncGenerator<GroupRecord<T>> {
  checkOptions(options, "from", "sessionTimeoutMs", "signal", "decode");
  const settings = resolveSettings(group, topic, options, 1);
  // With an AbortSignal, the process's signals are left alone.
  const lifetime = new Lifetime({ signal: options.signal ?? new AbortController().signal });
  let deliver: (offer?: Offer<T>) => void;
  const nextOffer = (): Promise<Offer<T> | undefined> => new Promise((resolve) => (deliver = resolve));

  // The consumer waits for its running call, so it can end only while the loop waits for an offer.
  const first = nextOffer();
  const handler: BatchHandler<T> = ([record]) =>
    new Promise<void>((finish, decline) => deliver({ record: record as GroupRecord<T>, finish, decline }));
  const consuming = consume(cluster, settings, lifetime, handler).finally(() => deliver());
  let offer = await first;
  try {
    while (offer) {
      yield offer.record;
      offer.finish();
      offer = await nextOffer();
    }
  } finally {
    lifetime.stop();
    offer?.decline(new Unprocessed());
    await consuming;
  }
}
