package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// serve is the version under which this broker leads the range that contains start, if members of groups may be served
// now (P8).
func (s *Service) serve(start token.Token) (topology.Version, error) {
	return s.cfg.Cluster.Lease.Serve(start)
}

// follows tells whether partition p is led by another broker, so that nobody here waits for its records.
func (s *Service) follows(f *feed, p topology.Partition) bool {
	_, err := s.cfg.Leadership.Lead(token.At(f.size, int(p)))
	return errors.Is(err, topology.ErrNotLeader)
}

// ignore forgets that p, which is led elsewhere, may have records, until LeadershipChanged looks.
func (s *Service) ignore(f *feed, p topology.Partition, start token.Token) {
	f.clear(p)
	if _, err := s.serve(start); !errors.Is(err, topology.ErrNotLeader) {
		f.set(p) // it came meanwhile, and was looked at before this cleared it
	}
}

// LeadershipChanged tells that this broker leads other ranges than before, or the same ones under another version, or that
// somebody else leads what nobody led. Groups go on where the positions logs say; what they have open is delivered again. A
// broker that leads everything from its start to its end, as a single one does, never calls it. It returns at once.
func (s *Service) LeadershipChanged() {
	s.progressLooks.Store(progressLooks)
	poke(s.ledChanged)
	for _, sub := range s.allSubs() {
		g := sub.group
		g.mu.Lock()
		f, t := sub.feed, sub.topic
		g.mu.Unlock()
		if f == nil {
			continue
		}
		s.look(f, t)
		g.mu.Lock()
		g.wakeAll()
		g.mu.Unlock()
	}
}

// undecided tells whether it was never decided where the group of sub begins on p, which is covered under version. In a
// cluster that is stored for each partition, so that none of the brokers has to know what the others have decided. The
// caller holds group.mu.
func (s *Service) undecided(sub *subscription, p topology.Partition, version topology.Version) bool {
	if s.cfg.Cluster.Standalone {
		return false
	}
	if c := sub.cursors[p]; c != nil && c.version == version {
		return false
	}
	_, ok := s.positions.Get(sub.positions, p, sub.group.name)
	return !ok
}

// cover loads the positions of a claim, and decides where the group begins if nobody has. It waits for disk and log.
func (s *Service) cover(ctx context.Context, cl *claim) error {
	if _, err := s.positions.Load(cl.positions, cl.partition); err != nil || s.cfg.Cluster.Standalone {
		return err
	}
	g := cl.sub.group
	g.mu.Lock()
	pol, since := cl.sub.begins, cl.sub.since
	g.mu.Unlock()
	err := s.beginEach(ctx, g.name, since, cl.positions, []topology.Partition{cl.partition}, func(log topology.LogID) topology.Offset {
		return s.resolveLate(log, pol, since)
	})
	if err != nil {
		return fmt.Errorf("decide where group %q begins on %s/%d: %w", g.name, cl.topic.Name, cl.partition, err)
	}
	return nil
}

// clockSkew is how far the clocks of brokers may be apart.
const clockSkew = time.Second

// resolveLate is where a group begins on a log that was not led by anybody who knew of the group when it registered: what
// came since then is for it.
func (s *Service) resolveLate(log topology.LogID, pol core.ResetPolicy, since time.Time) topology.Offset {
	info := s.cfg.Logs.Info(log)
	at := initialOffset(pol, info)
	if at == info.Start {
		return at
	}
	registered, err := s.cfg.Logs.OffsetForTime(log, since.Add(-clockSkew))
	if err != nil {
		return info.Start // too early is harmless
	}
	return max(info.Start, min(at, registered))
}

// existed tells whether t was there when a group registered for it, although this broker has not heard of it before now: it
// is not new to the group then.
func (s *Service) existed(t topology.Topic, since time.Time) bool {
	return !t.Created.IsZero() && t.Created.Before(since.Add(-clockSkew))
}

// beginEach stores where a group that registered at since begins on each of partitions that it has no position on. They must be
// covered. Positions that are known are stored too where they are not yet. A group that was on the topic before begins at the beginning
// whatever decide says. While that is not known it is not decided where decide leaves out records: errUndecided.
func (s *Service) beginEach(ctx context.Context, name string, since time.Time, tp *offsets.Topic, partitions []topology.Partition, decide func(topology.LogID) topology.Offset) error {
	was := sync.OnceValues(func() (bool, error) { return s.wasBefore(ctx, name, tp.Topic, since) })
	if slices.Contains(partitions, 0) {
		_, _ = was() // before there is a position
	}
	undecided := error(nil)
	logs := make([]*offsets.Log, 0, len(partitions))
	for _, p := range partitions {
		if _, ok := s.positions.Get(tp, p, name); ok {
			if l := tp.Lookup(p); l != nil && l.HasPending() {
				logs = append(logs, l)
			}
			continue
		}
		log := tp.Topic.Log(p)
		at := decide(log)
		if start := s.cfg.Logs.Info(log).Start; at > start {
			there, err := was()
			if err != nil {
				undecided = err
				continue
			}
			if there {
				at = start
			}
		}
		logs = append(logs, s.positions.Set(tp, p, name, offsets.Change{Entry: offsets.Entry{
			Offset: at, Version: s.cfg.Logs.Info(log).Version, Timestamp: s.cfg.Now().UnixMilli(), Reason: offsets.ByRegister,
		}}))
	}
	if len(logs) == 0 {
		return undecided
	}
	return errors.Join(undecided, s.positions.Flush(ctx, logs))
}
