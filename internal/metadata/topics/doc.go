// Package topics is the catalog of topics: their names, IDs, partitions and settings (rules T1 to T6 and T10
// in docs/internals/design.md).
//
// The source of truth is the topic log, __topics, which has 12 partitions. A record's key is a topic
// name, and its value is a topology.Topic in JSON, either active or deleted. Every broker keeps a
// view of all topics, in localdb and in memory. The invariants are:
//
//  1. The first record of a name creates the topic, and later records with its ID change it. A
//     record with another ID lost a race between two creations, and has no effect.
//  2. A deletion frees the name and leaves a tombstone, so no record or peer can revive the ID (T3).
//     A tombstone expires only when no broker needs it (T6).
//  3. Entries from peers can be merged in any order, and repeatedly: for each name the highest offset
//     wins, and a deleted ID stays deleted.
//  4. Only the leader of a name changes its topic, after it has replayed the log (T1). Other brokers
//     ask that leader before they create or reject a topic that they do not know (T2).
//  5. localdb stores each change together with the applied offset, so replay resumes after a crash.
//  6. A topic's data is dropped only after its deletion is known, never because it is absent.
//  7. A topic keeps its name, unless it is a mirror that is retired (T10).
//  8. Every broker can store every record that is committed, whatever its size (size.go).
//
// Catalogue is the API. Its parts share only the immutable Config, and use only parts above them:
//
//	index             entries in memory, for lookups without a lock
//	placer, capacity  layouts of new topics; topic and partition limits
//	departures        what former members may still know
//	dropper           removal of the data of deleted topics
//	view              entries in localdb, log replay and merging
//	syncer, resolver  broadcasts and digests; fetching an entry by ID
//	writer            changes on the leader, with group commit
//	router            forwarding to the leader, and retries
//	snapshotter       truncation of the log and expiry of tombstones
//
// A partition's lock comes before the mutex of any part, and no two of those are held together.
package topics
