package restore

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Result is the plan for a topic, and what a run has made of it.
type Result struct {
	Name       string `json:"name"`
	Original   string `json:"original"`
	Partitions int    `json:"partitions"`
	Offsets    int64  `json:"offsets"`
	Action     Action `json:"action"`
	Restored   bool   `json:"restored"` // a restore of this cut has opened it
	// Records and Bytes count what this run has added, also to a topic that is unfinished.
	Records int64 `json:"records"`
	Bytes   int64 `json:"recordBytes"`
	// Lost are the holes. Without Plan.Salvage, a copy finds only the first of its partition.
	Lost []Lost `json:"lost,omitempty"`
}

// Lost is a run of offsets [From, To) that the backup has lost.
type Lost struct {
	Partition topology.Partition `json:"partition"`
	From      topology.Offset    `json:"from"`
	To        topology.Offset    `json:"to"`
	Cause     string             `json:"cause"`
}

// Results describes the topics of the plan. It must not be called while Do runs.
func (r *Run) Results() []Result {
	results := []Result{}
	for _, t := range r.Plan.Topics {
		result := Result{Name: t.Name, Original: t.Original, Partitions: t.Partitions, Offsets: t.Offsets(), Action: t.Action, Restored: t.Action == Restored}
		if run := r.byName[t.Name]; run != nil {
			result.Restored = run.open
			for _, p := range run.partitions {
				result.Lost = append(result.Lost, p.lost()...)
				result.Records, result.Bytes = result.Records+p.stored.records, result.Bytes+p.stored.bytes
			}
		}
		results = append(results, result)
	}
	return results
}

// lost merges the holes of p, which retries and earlier runs may have found more than once.
func (p *partition) lost() (lost []Lost) {
	for _, h := range slices.SortedStableFunc(slices.Values(p.holes), func(a, b cut.Hole) int { return cmp.Compare(a.From, b.From) }) {
		if n := len(lost); n > 0 && h.From <= lost[n-1].To {
			lost[n-1].To = max(lost[n-1].To, h.To)
		} else {
			lost = append(lost, Lost{p.log.Partition, h.From, h.To, h.Cause.Error()})
		}
	}
	return lost
}
