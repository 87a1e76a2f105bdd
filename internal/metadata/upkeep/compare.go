package upkeep

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// stepBytes is how much of a log a broker reads for one question.
const stepBytes = 4 << 20

// comparison goes through all logs, one after the other.
type comparison struct {
	source Source
	opt    Options
	report *Report
	open   []topology.Generation
	away   map[topology.Ordinal]bool // stopped answering meanwhile
	waited time.Duration             // for followers, of opt.Patience
	forced map[token.Token]bool      // whether a range was closed by force once
}

// subject is a log, the brokers that should hold it, and the result of comparing their replicas.
type subject struct {
	topology.Holding // as the leader tells it, or who has most of it
	name             string
	replicas         []topology.Ordinal // those that answer, leader first

	differ  []topology.OffsetSpan      // between the replicas
	nowhere []topology.OffsetSpan      // on no replica
	lacks   map[topology.Ordinal]int64 // missing records by broker
}

func (c *comparison) run(ctx context.Context, v *View) error {
	var err error
	readable := slices.DeleteFunc(slices.Sorted(maps.Keys(v.Surveys)), v.isStalled)
	if v.Logs, err = c.holdings(ctx, readable); err != nil {
		return err
	}
	subjects := c.subjects(v)
	var faulty []*subject
	for i, s := range subjects {
		if c.opt.Progress != nil {
			c.opt.Progress(i, len(subjects))
		}
		if err := c.compare(ctx, s); err != nil {
			return err
		}
		if len(s.differ)+len(s.nowhere)+len(s.lacks) > 0 {
			faulty = append(faulty, s)
		}
	}
	c.report.Logs = len(subjects)
	if len(faulty) == 0 {
		return nil
	}
	return c.reportFaults(ctx, slices.Sorted(maps.Keys(v.Logs)), faulty)
}

// holdings lists the logs of each broker. It reports and omits the brokers that do not respond.
func (c *comparison) holdings(ctx context.Context, brokers []topology.Ordinal) (map[topology.Ordinal][]topology.Holding, error) {
	all := map[topology.Ordinal][]topology.Holding{}
	for _, o := range brokers {
		switch logs, err := c.source.Holdings(ctx, o); {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil:
			c.lost(o, err)
		default:
			all[o] = logs
		}
	}
	return all, nil
}

func (c *comparison) lost(o topology.Ordinal, err error) {
	if c.away[o] {
		return
	}
	c.away[o] = true
	c.report.Findings = append(c.report.Findings, Finding{
		Kind: kindBroker, Where: fmt.Sprintf("broker %d", o), What: "comparison failed: " + err.Error(), Do: "Verify again when the broker responds.",
	})
}

// subjects are all logs that some broker holds, with the replicas of their ranges.
func (c *comparison) subjects(v *View) []*subject {
	all := map[topology.LogID]*subject{}
	for _, o := range slices.Sorted(maps.Keys(v.Logs)) {
		for _, h := range v.Logs[o] {
			s := all[h.Log]
			if s == nil {
				s = &subject{Holding: h, name: nameOf(&h), lacks: map[topology.Ordinal]int64{}}
				all[h.Log] = s
				if g, ok := covering(c.open, h.Layout.Token(h.Log.Partition)); ok {
					for _, r := range g.Replicas {
						if _, answers := v.Logs[r.Ordinal]; answers {
							s.replicas = append(s.replicas, r.Ordinal)
						}
					}
				}
			}
			s.Start, s.HighWatermark = max(s.Start, h.Start, h.Decided.From), max(s.HighWatermark, h.HighWatermark, h.Decided.To)
		}
	}
	maps.DeleteFunc(all, func(_ topology.LogID, s *subject) bool { return s.HighWatermark <= s.Start || len(s.replicas) == 0 })
	return slices.SortedFunc(maps.Values(all), func(a, b *subject) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), topology.CompareLogs(a.Log, b.Log))
	})
}

// compare goes through a log piece by piece. The first replica that answers tells how far a piece goes.
func (c *comparison) compare(ctx context.Context, s *subject) error {
	var skipped []topology.OffsetSpan
	for at := s.Start; at < s.HighWatermark; {
		sums, moved, err := c.piece(ctx, s, at)
		switch {
		case err != nil:
			return err
		case moved > at: // retention was faster
			at = moved
			continue
		case len(sums) == 0:
			s.differ, s.nowhere, s.lacks = nil, nil, nil // no replica responds any more, so there is no verdict
			return nil
		}
		first := sums[0].Sum
		whole := map[uint64]bool{}
		none, most := first.Lacks, int64(0)
		for _, r := range sums {
			most = max(most, r.Records)
			for _, l := range r.Lacks {
				s.lacks[r.of] += int64(l.To - l.From)
			}
			if none = common(none, r.Lacks); len(r.Lacks) == 0 {
				whole[r.Sum.Sum] = true
			}
		}
		s.nowhere = append(s.nowhere, none...)
		if len(whole) > 1 && compacting(sums) {
			skipped = append(skipped, topology.OffsetSpan{From: first.From, To: first.To})
		} else if len(whole) > 1 {
			s.differ = append(s.differ, topology.OffsetSpan{From: first.From, To: first.To})
		}
		c.report.Records += most
		at = first.To
	}
	if len(skipped) > 0 {
		c.report.Notes = append(c.report.Notes, fmt.Sprintf("%s is being compacted; the records at offsets %s were not compared", s.name, spans(skipped)))
	}
	return nil
}

// compacting reports whether unfinished compaction explains a difference between the sums.
func compacting(sums []sumAt) bool {
	return slices.ContainsFunc(sums, func(s sumAt) bool { return s.From < s.Compaction.Target }) &&
		slices.ContainsFunc(sums, func(s sumAt) bool { return !s.Compaction.Done() || s.Compaction != sums[0].Compaction })
}

// reportFaults adds the findings for the faulty logs, except those of topics that were deleted
// during the comparison.
func (c *comparison) reportFaults(ctx context.Context, brokers []topology.Ordinal, faulty []*subject) error {
	logs, err := c.holdings(ctx, brokers)
	if err != nil {
		return err
	}
	existing := (&View{Logs: logs}).holders()
	faulty = slices.DeleteFunc(faulty, func(s *subject) bool { return existing[s.Log] == nil })
	for _, s := range faulty {
		if err := c.reportRecords(ctx, s); err != nil {
			return err
		}
	}
	do := awaitRepair
	if slices.ContainsFunc(c.report.Findings, func(f Finding) bool { return f.Kind == kindGeneration }) {
		do = "Restore the ranges that reject writes, then wait for repair before stopping another broker."
	}
	for _, o := range brokers {
		f := Finding{Kind: kindReplica, Where: fmt.Sprintf("broker %d", o), Do: do}
		for _, s := range faulty {
			if n := s.lacks[o] - total(s.nowhere); n > 0 {
				f.Records, f.Logs = f.Records+n, append(f.Logs, s.name)
			}
		}
		if f.Records > 0 {
			f.What = fmt.Sprintf("missing %s of %s: %s", units.Count(f.Records, "record"), units.Count(len(f.Logs), "log"), few(f.Logs))
			c.report.Findings = append(c.report.Findings, f)
		}
	}
	return nil
}

// reportRecords reports the offsets of a log at which the replicas differ, and those that none holds.
func (c *comparison) reportRecords(ctx context.Context, s *subject) error {
	if len(s.differ) > 0 {
		c.report.Findings = append(c.report.Findings, Finding{
			Kind: kindRecords, Where: s.name, Logs: []string{s.name}, Records: total(s.differ),
			What: fmt.Sprintf("replicas on %s differ at offsets %s", brokers(s.replicas), spans(s.differ)),
			Do:   "This is a bug. Keep the data directories of these brokers and report it.",
		})
	}
	if total(s.nowhere) == 0 {
		return nil
	}
	switch forced, err := c.closedByForce(ctx, s); {
	case err != nil:
		return err
	case forced:
		c.report.Notes = append(c.report.Notes, fmt.Sprintf("%s has no records at the offsets %s: 'broker cluster recover' left them out", s.name, spans(s.nowhere)))
	default:
		c.report.Findings = append(c.report.Findings, Finding{
			Kind: kindRecords, Where: s.name, Logs: []string{s.name}, Records: total(s.nowhere),
			What: fmt.Sprintf("no replica holds the offsets %s", spans(s.nowhere)),
			Do:   "Start any stopped or decommissioned brokers, which may hold these records. Consumers skip lost records.",
		})
	}
	return nil
}

// sumAt is what one replica tells of a piece.
type sumAt struct {
	topology.Sum
	of topology.Ordinal
}

// piece asks all replicas for the same offsets. moved is a start of the log that is above at: the piece begins there.
func (c *comparison) piece(ctx context.Context, s *subject, at topology.Offset) (sums []sumAt, moved topology.Offset, _ error) {
	to := s.HighWatermark
	for _, o := range s.replicas {
		if c.away[o] {
			continue
		}
		sum, err := c.sum(ctx, s, o, at, to, len(sums) == 0)
		switch {
		case ctx.Err() != nil:
			return nil, 0, ctx.Err()
		case err != nil:
			c.lost(o, err)
			continue
		case sum.From > at:
			return nil, sum.From, nil
		}
		to = sum.To
		sums = append(sums, sumAt{sum, o})
	}
	return sums, 0, nil
}

// sum is that of one replica up to to, or with some up to where its first answer ends. What it does not have after some patience it lacks.
func (c *comparison) sum(ctx context.Context, s *subject, o topology.Ordinal, from, to topology.Offset, some bool) (topology.Sum, error) {
	all := topology.Sum{From: from, To: from}
	for all.To < to {
		began := time.Now()
		part, err := c.source.Sum(ctx, o, s.Log, all.To, to, stepBytes)
		if err != nil {
			return all, err
		}
		if part.From > all.To { // retention was faster: the piece is begun anew
			return topology.Sum{From: part.From, To: part.From}, nil
		}
		if all.To == from {
			all.Compaction = part.Compaction
		}
		all.Compaction = all.Compaction.Through(part.Compaction)
		c.report.Bytes += part.Bytes
		all.To, all.Sum, all.Records, all.Bytes = part.To, all.Sum+part.Sum, all.Records+part.Records, all.Bytes+part.Bytes
		all.Lacks = append(all.Lacks, part.Lacks...)
		pause := time.Duration(float64(part.Bytes)/float64(c.opt.Rate)*float64(time.Second)) - time.Since(began)
		if part.To == part.From {
			if c.waited >= c.opt.Patience {
				all.Lacks = append(all.Lacks, topology.OffsetSpan{From: all.To, To: to})
				all.To = to
				break
			}
			c.waited += again
			pause = again
		}
		if pause > 0 && !wait.Sleep(ctx, pause) {
			return all, ctx.Err()
		}
		if some && part.To > part.From {
			break
		}
	}
	return all, nil
}

// closedByForce tells whether an operator closed a generation of the log's range (O17): offsets are left out then.
func (c *comparison) closedByForce(ctx context.Context, s *subject) (bool, error) {
	at := s.Layout.Token(s.Log.Partition)
	g, _ := covering(c.open, at)
	if forced, known := c.forced[g.Start]; known {
		return forced, nil
	}
	history, err := c.source.History(ctx, at)
	if err != nil {
		return false, err
	}
	c.forced[g.Start] = slices.ContainsFunc(history, func(g topology.Generation) bool {
		return g.Reason == topology.ReasonRecover || g.Reason == topology.ReasonPowerLoss
	})
	return c.forced[g.Start], nil
}

// common is what is in both lists, which are ascending.
func common(a, b []topology.OffsetSpan) (both []topology.OffsetSpan) {
	for len(a) > 0 && len(b) > 0 {
		if from, to := max(a[0].From, b[0].From), min(a[0].To, b[0].To); from < to {
			both = append(both, topology.OffsetSpan{From: from, To: to})
		}
		if a[0].To < b[0].To {
			a = a[1:]
		} else {
			b = b[1:]
		}
	}
	return both
}

func total(list []topology.OffsetSpan) (n int64) {
	for _, s := range list {
		n += int64(s.To - s.From)
	}
	return n
}

// spans lists offsets, those that follow each other as one.
func spans(list []topology.OffsetSpan) string {
	var texts []string
	for i := 0; i < len(list); {
		s := list[i]
		for i++; i < len(list) && list[i].From <= s.To; i++ {
			s.To = max(s.To, list[i].To)
		}
		texts = append(texts, fmt.Sprintf("%d to %d", s.From, s.To-1))
	}
	return few(texts)
}
