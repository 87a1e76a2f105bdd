package upkeep

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Options bound a Verify.
type Options struct {
	// Rate is how many bytes a second the brokers read for the comparison, all together; 0 compares no records.
	Rate int64
	// Patience is how long what may pass by itself is looked at again before it counts as wrong: a change of leaders, a follower that
	// is a moment behind.
	Patience time.Duration
	// Progress is told how far the comparison is; nil: nobody is.
	Progress func(done, all int)
}

// Report is what Verify found.
type Report struct {
	Findings []Finding `json:"findings"`
	Notes    []string  `json:"notes"` // worth knowing, not wrong
	Brokers  int       `json:"brokers"`
	Ranges   int       `json:"ranges"`
	Logs     int       `json:"logs"`    // that were compared
	Records  int64     `json:"records"` // of them, each counted once
	Bytes    int64     `json:"bytes"`   // that the brokers read for it
}

// again is how long a look waits for the next.
const again = 200 * time.Millisecond

// Verify checks a cluster that works: that its brokers agree, that the generations cover the ring without hole or overlap and are open
// at a majority, and that each record that is kept is on all replicas of its range, the same everywhere. Errors: what the broker says that
// is asked first, or ctx.
func Verify(ctx context.Context, s Source, opt Options) (Report, error) {
	until := time.Now().Add(opt.Patience)
	r := Report{Findings: []Finding{}, Notes: []string{}}
	var v View
	for {
		var err error
		if v, err = look(ctx, s); err != nil {
			return r, err
		}
		r.Findings = append(r.Findings[:0], checkRing(&v)...)
		if opt.Rate <= 0 { // otherwise the comparison finds these, and names the logs
			r.Findings = append(r.Findings, checkComplete(&v)...)
		}
		if len(r.Findings) == 0 || time.Now().After(until) {
			break
		}
		if !wait.Sleep(ctx, again) {
			return r, ctx.Err()
		}
	}
	open := v.open()
	r.Brokers, r.Ranges = len(v.Surveys), len(open)
	if note, ok := tooFewZones(v.zones()); ok {
		r.Notes = append(r.Notes, note)
	}
	if v.Waits != "" || opt.Rate <= 0 {
		return r, nil
	}
	c := comparison{source: s, opt: opt, report: &r, open: open, forced: map[token.Token]bool{}, away: map[topology.Ordinal]bool{}}
	err := c.run(ctx, &v)
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return order(a.Kind) - order(b.Kind) })
	return r, err
}

func order(kind string) int {
	return slices.Index([]string{kindCluster, kindBroker, kindRing, kindGeneration, kindReplica, kindZone, kindRecords}, kind)
}
