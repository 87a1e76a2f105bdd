// Commits the finished records of one leader.

import type { Position } from "../records.js";
import { type Leader, offsetAt, type OpenResponse, type Partition } from "./buffer.js";
import type { Member } from "./member.js";

export function positionOf(partition: Partition, offset = partition.position): Position {
  return { topic: partition.topic, partition: partition.index, offset };
}

/**
 * Marks the partitions whose records the leader has taken back as revoked. Unchanged offsets are sent too,
 * because only their rejection shows a seek or a failover to a busy member.
 */
export async function commit(member: Member, leader: Leader): Promise<void> {
  if (!leader.hasTransactions) {
    await closeFinishedResponses(member, leader);
    return commitParts(member, leader);
  }
  // While a transaction holds a partition, which can outlast its request, the commit of a whole response takes
  // that partition's records back. A commit of offsets only fails then, so it goes first.
  await commitParts(member, leader);
  const isTransacting = [...leader.open].some(({ transacting }) => transacting);
  if (!isTransacting) await closeFinishedResponses(member, leader);
}

async function commitParts(member: Member, leader: Leader): Promise<void> {
  for (const chunk of [...leader.redeliveries]) {
    const records = [positionOf(chunk.partition, offsetAt(chunk, 0))];
    const held = await member.commit(chunk.response.id, { positions: [], records });
    if (!held) chunk.partition.revoked = true;
    leader.redeliveries.shift();
  }

  const allHeld = await commitOffsets(member, leader, [...leader.open]);
  if (allHeld) return;
  // A commit is atomic, so one revoked partition has failed the others.
  for (const partition of [...leader.open]) {
    const held = await commitOffsets(member, leader, [partition]);
    if (!held) partition.revoked = true;
  }
}

/** Marks the partitions whose next record is a revoked redelivery. It has no offset that a commit could verify. */
export async function checkRedeliveries(member: Member, partitions: Partition[]): Promise<void> {
  for (const partition of partitions) {
    const [chunk] = partition.chunks;
    if (!chunk?.redelivery || partition.revoked) continue;
    const revoked = await member.isRevoked(chunk.response.id, partition.name);
    const isWaiting = partition.chunks[0] === chunk && !partition.transacting;
    if (revoked && isWaiting) partition.revoked = true;
  }
}

/** Gives back the uncommitted records of partitions. Returns false if the leader has refused that, or is too old. */
export function release(member: Member, leader: Leader, partitions: Partition[]): Promise<boolean> {
  // The offset of the first unfinished record would keep the transaction markers before it.
  return member.commit(leader.newestId, { release: partitions.map((partition) => positionOf(partition, 0n)) });
}

function isFinished(response: OpenResponse | undefined): boolean {
  return response?.unfinishedChunks === 0;
}

/** Unlike an offset, committing a whole response also passes the transaction markers after its last record. */
async function closeFinishedResponses(member: Member, leader: Leader): Promise<void> {
  // A commit covers all earlier responses, so only the last of a finished series matters.
  leader.responses = leader.responses.filter((one, i, all) => !isFinished(one) || !isFinished(all[i + 1]));
  const oldest = leader.responses[0];
  if (!oldest || !isFinished(oldest)) return;
  const held = await member.commit(oldest.id);
  leader.responses.shift();
  if (!held) return; // the offsets will show which partition was lost, if any
  leader.redeliveries = leader.redeliveries.filter(({ response }) => response.sequence > oldest.sequence);
  for (const partition of leader.open) {
    if (partition.end.sequence <= oldest.sequence) leader.open.delete(partition);
  }
}

async function commitOffsets(member: Member, leader: Leader, partitions: Partition[]): Promise<boolean> {
  const eligible = partitions.filter(({ revoked, transacting }) => !revoked && !transacting);
  if (eligible.length === 0) return true;
  const positions = eligible.map((partition) => positionOf(partition));
  const held = await member.commit(leader.newestId, { positions, records: [] });
  if (!held) return false;
  for (const [i, partition] of eligible.entries()) {
    if (positions[i]?.offset === partition.end.offset) leader.open.delete(partition);
  }
  return true;
}
