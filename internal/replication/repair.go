package replication

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

const (
	repairEvery = 5 * time.Second // a look at what is missing, when nothing has changed
	repairRetry = time.Second     // and while something is

	// lostAfter is how often everybody must have said that he does not hold a piece before it counts as lost (P4).
	lostAfter = 3
)

// repairState is what repair knows.
type repairState struct {
	mu      sync.Mutex
	wake    chan struct{}                         // generations have come or gone
	work    [2]chan struct{}                      // something may be missing: of users' logs, of internal ones
	whole   map[topology.GenerationID]bool        // under mu: internal logs have no gaps; no entry: not looked at yet
	lacks   map[topology.GenerationID]int64       // under mu: offsets that are missing, of those that were looked at
	missing int64                                 // under mu: the same of all together
	looked  uint64                                // under mu: the look that they are from
	asked   map[lostKey]int                       // under mu: how often nobody had a piece
	lost    map[topology.LogID][]data.OffsetRange // under mu: what nobody has, disjoint

	looks uint64 // under Runner.mu: counts looks by when they began
}

// lostKey names a piece that nobody has.
type lostKey struct {
	log   topology.LogID
	piece data.OffsetRange
}

// repairLog is a log of a generation that this broker is a replica of: all below end is committed.
type repairLog struct {
	gen      topology.GenerationID
	sources  []topology.Ordinal
	log      topology.LogID
	layout   topology.Layout
	end      topology.Offset
	internal bool
}

// internal tells whether a log holds positions or topics: their ids are derived from names, those of other topics are
// random.
func internal(log topology.LogID) bool { return log.Topic.Version() == 5 }

// sources lists who may hold older stretches of a range: its replicas first.
func (r *Runner) sources(g *topology.Generation) []topology.Ordinal {
	var list []topology.Ordinal
	for _, rep := range g.Replicas {
		if rep.Ordinal != r.cfg.Self {
			list = append(list, rep.Ordinal)
		}
	}
	add := func(o topology.Ordinal) {
		if o != r.cfg.Self && !slices.Contains(list, o) {
			list = append(list, o)
		}
	}
	if r.cfg.Holders != nil {
		for _, o := range r.cfg.Holders(g.Range) {
			add(o)
		}
	}
	for o := range topology.Ordinal(g.ClusterSize) {
		add(o)
	}
	return list
}

// repair fetches what is missing here of the internal logs, or of all others, that this broker is a replica of, until ctx ends
// (P6). One does not wait for the other: requests wait for positions and topics, and a user's log may take hours.
func (r *Runner) repair(ctx context.Context, internal bool) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-r.repairing.work[index(internal)]:
		case <-ctx.Done():
			return
		}
		if !r.repairAll(ctx, internal) {
			timer.Reset(repairRetry)
		}
	}
}

func index(internal bool) int {
	if internal {
		return 1
	}
	return 0
}

// repairAll fetches once what is missing, newest first, and answers whether nothing is missing any more.
func (r *Runner) repairAll(ctx context.Context, internal bool) bool {
	logs := r.scan()
	whole := true
	rest := map[topology.GenerationID]int{} // internal logs that are still to be fetched
	for _, l := range logs {
		if l.internal {
			rest[l.gen]++
		}
	}
	for _, l := range logs {
		if l.internal != internal {
			continue
		}
		gaps := r.gapsOf(&l)
		for _, gap := range slices.Backward(gaps) {
			if ctx.Err() != nil {
				return false
			}
			// A full disk fetches nothing (P5), but readers must still learn whether damage is permanent.
			if !internal && r.cfg.Store.Admit(readBytes) != nil && len(within(r.cfg.Store.Damaged(l.log), gap)) == 0 {
				whole = false
				continue
			}
			whole = r.repairGap(ctx, &l, gap) && whole
		}
		if rest[l.gen]--; l.internal && rest[l.gen] == 0 {
			r.scan() // groups may be served from this generation now
		}
	}
	r.scan()
	return whole
}

// gapsOf lists what is missing of a log below its decided end, without what is lost for good.
func (r *Runner) gapsOf(l *repairLog) []data.OffsetRange {
	return r.gapsIn(l, data.OffsetRange{To: l.end})
}

// gapsIn is gapsOf for a part of the log.
func (r *Runner) gapsIn(l *repairLog, part data.OffsetRange) []data.OffsetRange {
	gaps := within(r.cfg.Store.Gaps(l.log, part.To), part)
	if len(gaps) == 0 {
		return nil
	}
	for _, lost := range r.repairing.lostOf(l.log) {
		gaps = without(gaps, lost)
	}
	return gaps
}

// Complete reports whether this broker has all records of a log below end, except lost ones.
func (r *Runner) Complete(log topology.LogID, end topology.Offset) bool {
	return len(r.gapsOf(&repairLog{log: log, end: end})) == 0
}

// within clips a list of ranges to part.
func within(list []data.OffsetRange, part data.OffsetRange) []data.OffsetRange {
	var clipped []data.OffsetRange
	for _, r := range list {
		if r.From, r.To = max(r.From, part.From), min(r.To, part.To); r.From < r.To {
			clipped = append(clipped, r)
		}
	}
	return clipped
}

// without takes a range out of a list of ranges.
func without(list []data.OffsetRange, out data.OffsetRange) []data.OffsetRange {
	var rest []data.OffsetRange
	for _, r := range list {
		for _, part := range []data.OffsetRange{{From: r.From, To: min(r.To, out.From)}, {From: max(r.From, out.To), To: r.To}} {
			if part.From < part.To {
				rest = append(rest, part)
			}
		}
	}
	return rest
}

// repairGap fetches a piece, what one source has not got from the next one, and answers whether it is there now or is lost.
func (r *Runner) repairGap(ctx context.Context, l *repairLog, gap data.OffsetRange) bool {
	if r.cfg.Streams == nil {
		return false
	}
	failed, departed := false, false
	left := []data.OffsetRange{gap}
	neverStored := left // on any broker that responds
	stored := func(damaged []data.OffsetRange) {
		for _, d := range damaged {
			neverStored = without(neverStored, d)
		}
	}
	stored(r.cfg.Store.Damaged(l.log))
	for _, source := range l.sources {
		p := topology.Piece{Log: l.log, Layout: l.layout, From: left[0].From, To: left[len(left)-1].To, Source: source}
		err := r.repairFrom(ctx, p, stored)
		var gone *data.OutOfRange
		if errors.As(err, &gone) && p.From < gone.Start && gone.Start < p.To { // P9: the leader tells where it starts now
			p.From, failed = gone.Start, true
			err = r.repairFrom(ctx, p, stored)
		}
		if left = r.gapsIn(l, gap); len(left) == 0 {
			r.log.Info().Stringer("topic", l.log.Topic).Int32("partition", int32(l.log.Partition)).
				Int64("from", int64(gap.From)).Int64("to", int64(gap.To)).Int("peer", int(source)).Msg("fetched missing records")
			r.repairing.found(l.log, gap)
			r.refresh(l)
			return true
		}
		// Out of range is what lies above all that a broker ever held: it has not got that.
		refused := err != nil && (!errors.As(err, &gone) || gone.Start > p.From)
		switch {
		case !refused || r.cfg.GivenUp != nil && r.cfg.GivenUp(source):
		case r.cfg.Departed(source):
			departed = true
		default:
			failed = true
		}
	}
	if failed {
		return false
	}
	// A departed broker is expected back only for records that it did not hand over (P4).
	lost := true
	if departed {
		for _, awaited := range neverStored {
			lost = lost && len(within(left, awaited)) == 0
			left = without(left, awaited)
		}
	}
	for _, piece := range left {
		lost = r.repairing.nobody(l.log, piece, func() {
			r.metrics.lost.Add(float64(piece.To - piece.From))
			r.log.Error().Stringer("topic", l.log.Topic).Int32("partition", int32(l.log.Partition)).
				Int64("from", int64(piece.From)).Int64("to", int64(piece.To)).Msg("records lost; no broker has a copy")
		}) && lost
	}
	return lost
}

// repairFrom fetches a piece from one source. Internal logs are small and are not throttled. It calls
// damaged with the ranges that the source cannot read.
func (r *Runner) repairFrom(ctx context.Context, p topology.Piece, damaged func([]data.OffsetRange)) error {
	callCtx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	// No generation is named: the source gives what lies below its high watermark, which is decided.
	_, err := r.fetchPiece(callCtx, topology.GenerationID{}, p, func(res Streamed, bytes int) error {
		damaged(res.Damaged)
		r.metrics.repaired(bytes)
		if internal(p.Log) {
			return nil
		}
		return r.throttle(ctx, int64(bytes))
	})
	return err
}

// throttle waits for the time that fetching so many bytes may take. It rereads the rate every
// second, so that a drain does not wait out a long pause that began at the background rate.
func (r *Runner) throttle(ctx context.Context, bytes int64) error {
	for bytes > 0 {
		rate := max(r.cfg.RepairRate, r.cfg.DrainRate())
		step := min(bytes, rate)
		if !wait.Sleep(ctx, time.Duration(float64(step)/float64(rate)*float64(time.Second))) {
			return ctx.Err()
		}
		bytes -= step
	}
	return nil
}

// refresh tells the Core what is held now, should the piece belong to an open stretch.
func (r *Runner) refresh(l *repairLog) {
	r.step(Filled{Held: r.held(l.log, l.layout, l.gen.Version, l.end)})
}

// Whole tells whether this broker lacks nothing of the internal logs of the range of start, below the begin of its
// generation: positions and topics can be read there (P2, P6).
func (r *Runner) Whole(start token.Token) bool {
	var id topology.GenerationID
	found := false
	for _, v := range *r.views.Load() {
		if v.of.Contains(start) {
			id, found = v.id, true
		}
	}
	if !found {
		return false
	}
	r.repairing.mu.Lock()
	defer r.repairing.mu.Unlock()
	return r.repairing.whole[id]
}

// lostOf lists what is lost of a log.
func (s *repairState) lostOf(log topology.LogID) []data.OffsetRange {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost[log] // never changed in place
}

// Lost tells whether the record at an offset is lost for good, and up to where all are: no broker holds them (P4).
func (r *Runner) Lost(log topology.LogID, at topology.Offset) (to topology.Offset, lost bool) {
	for _, l := range r.repairing.lostOf(log) {
		if l.From <= at && at < l.To {
			at, lost = l.To, true // the next one may follow it
		}
	}
	if !lost {
		return 0, false
	}
	return at, true
}

// found forgets who had nothing of a piece that is here now.
func (s *repairState) found(log topology.LogID, piece data.OffsetRange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.asked, func(k lostKey, _ int) bool { return k.log == log && k.piece.From < piece.To && piece.From < k.piece.To })
}

// nobody takes note that everybody was asked and nobody has a piece. When that has been so for some time it is lost:
// consumers skip it.
func (s *repairState) nobody(log topology.LogID, piece data.OffsetRange, tell func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := lostKey{log, piece}
	if s.asked == nil {
		s.asked, s.lost = map[lostKey]int{}, map[topology.LogID][]data.OffsetRange{}
	}
	if s.asked[k]++; s.asked[k] < lostAfter {
		return false
	}
	delete(s.asked, k)
	list := append(slices.Clone(s.lost[log]), piece)
	slices.SortFunc(list, func(a, b data.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	s.lost[log] = list
	tell()
	return true
}

// poke has repair look at once.
func (s *repairState) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}
