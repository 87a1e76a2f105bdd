// Package topics is the catalogue: which topics exist, with which id, partitions and settings (docs/internals/design.md, section
// 5, rules T1 to T6).
//
// The truth is the internal log __topics. It has 12 partitions; each record has the name of a topic as key and the topic
// as value, JSON as topology.Topic encodes it, with the state "active" or "deleted". The catalogue is a function of that
// log:
//
//   - The first record of a name makes the topic. A later one with the same id changes it.
//   - A record with another id while the topic lives lost a race between two creations, and changes nothing.
//   - A record with the state deleted removes the topic of that id and leaves a tombstone: no later record brings the id
//     back (T3). The name is free again.
//
// Snapshots truncate the log and expire the tombstones that no broker needs (T6, snapshot.go).
//
// localdb holds the view: the topics, the deleted ones, and for each partition of the log the offset up to which it was
// applied from the log here, changed together in one transaction. So a crash between the append and the view is made good
// at the next start, which applies the tail. The view is also in memory: Lookup takes no lock.
//
// Only the leader of a name changes its topic (T1); the others send their changes to it, and the Appender refuses where
// this broker does not lead. One that begins to lead reads the log up to where its generation begins before it changes
// anything. A broker that does not know a topic asks the leader of its name before it creates or refuses it (T2).
//
// All brokers know all topics. The leader tells those that are up of each change before it answers, and waits a moment for
// them. Every few seconds each broker compares a digest of each partition with that of its leader, and fetches what differs.
// What is told are entries: a topic, dead or alive, and the offset behind its record. They can be merged in any order and
// more than once: of one name the highest offset stands, a deleted id stays deleted, and an entry with another id tells that
// the topic before it was deleted. A learned deletion drops the data of the id here, like one that was read in the log (T3).
//
// After a deletion the data of the topic and of its positions log goes. That is repeated for a while, since a produce
// request that looked the topic up before may still write to it, and again at each start.
package topics
