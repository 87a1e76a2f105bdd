//go:build integration

package retention

import (
	"maps"
	"slices"
	"strings"
)

// largeBounds has the fields and amounts whose bound the year's few events do not reach, by that bound.
// The census skips these fields. Add one only with what limits it.
var largeBounds = map[string][]string{
	"topics.Config.SnapshotAfter, for the tombstones of deleted topics": {
		"topics.index.deleted", "data.logTable.dropped", "archive.sweeper.marked", "database keys under t/d/",
		"replication.CoreConfig.Layouts", "replication.layoutCache.known", "replication.layoutStore.known", "database keys under g/parts/",
	},
	"auth.cacheEntries":                                          {"auth.cache.recent"},
	"auth.maxRemoved, maxRevokedTokens":                          {"auth.document.RemovedACLs", "auth.document.RemovedUsers", "auth.document.Revoked"},
	"client.maxObservedTopics":                                   {"client.identity.topics"},
	"the segment size of a state log":                            {"index.Index.entries"},
	"one for each log":                                           {"database keys under n/s"},
	"one for each leader change within a log's retained records": {"span.Table.List"},
	"data.maxCursors":                                            {"data.cursorCache.list"},
	"dedup.Sequences.sweepAt":                                    {"dedup.Sequences.tables"},
	"a quarter of queue-memory":                                  {"history.log.endings"},
	"ledger.maxRecentlyDead":                                     {"ledger.outcomes.recentlyDead"},
	"producing.maxSequences":                                     {"producing.sequencer.next"},
	"producing.maxTopicStates":                                   {"producing.payoffs.topics", "producing.stickyPartitions.topics"},
	"reads.maxRecentDeletions":                                   {"reads.readGrants.deleted"},
	"registry.minLogBytes":                                       {"subjects.Machine.history", "subjects.Machine.position"},
	"the pool schema_cache_bytes":                                {"schemacache.Cache.entries"},
	"subjects.maxRetired":                                        {"subjects.retiredIDs.byID", "core.SchemaSet.Retired"},
	"txnlog.idleCheckpointBytes":                                 {"txnstate.Index.aborted"},
}

func hasLargeBound(name string) bool {
	for _, names := range largeBounds {
		if slices.Contains(names, name) {
			return true
		}
	}
	return false
}

// tolerances are the fractions by which totals may grow in a quarter. They include all of largeBounds, and
// state logs that are too small for a snapshot.
var tolerances = map[string]float64{
	"heap bytes": 0.10, "disk bytes": 0.20, "database bytes": 0.50,
	"allocations": 0.05, "peer calls": 0.05, "store requests": 0.05, "record bytes": 0.05, "archived bytes": 0.05,
}

// checkLevel fails for each amount that grows as a leak does: in every quarter, and without slowing down
// much. Other amounts vary, or approach a limit, as when new names have reached every shard of a state log.
func (y *calendar) checkLevel(quarters []usageCounts) {
	for _, name := range slices.Sorted(maps.Keys(quarters[3])) {
		var amounts [4]int64
		for i, usage := range quarters {
			amounts[i] = usage[name]
		}
		first := amounts[1] - amounts[0]
		last := amounts[3] - amounts[2]
		least := min(first, amounts[2]-amounts[1], last)
		onceInTwoWeeks := float64(*weeks) / 4 / 2
		grows := float64(least) >= max(onceInTwoWeeks, tolerances[name]*float64(amounts[0]))
		slowsDown := last < first/2
		isFromCensus := strings.Contains(name, " of ")
		switch {
		case grows && !slowsDown && !hasLargeBound(name):
			y.t.Errorf("%s: %d; it does not level off", name, amounts)
		case !isFromCensus:
			y.t.Logf("%s: %d", name, amounts)
		}
	}
}
