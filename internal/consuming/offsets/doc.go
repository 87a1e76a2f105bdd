// Package offsets stores the committed offsets of consumer groups, with their pending retries and
// settings. It does not decide who may commit.
//
// Each partition has a replicated offsets log that only its leader writes. Store.Set changes an
// offset in memory and Store.Flush makes it durable (commit.go). The state in memory and the cache
// in the local database (cache.go) are both functions of that log, and can be rebuilt from it. A
// partition must be loaded in the current generation before use (load.go); a failed load means that
// its offsets are unknown, never that there are none.
//
// Lock order: Topic.loading, Store.saveMu, Store.mu, Log.mu, groupIndex.mu. The last three are never
// held during I/O.
package offsets
