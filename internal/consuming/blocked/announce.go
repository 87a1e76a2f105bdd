package blocked

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// The lag monitor samples a partition at its leader, and cannot tell a blocked partition from one that
// waits for its turn. Each broker therefore names the partitions of its reports to their leaders.

const (
	announceInterval = 5 * time.Second
	failingAfter     = 10 * time.Second // a retry that soon succeeds deserves no warning
	markLifetime     = 3 * announceInterval
)

// mark says that a group's partition is blocked while its committed offset, or a retry, is below End.
type mark struct {
	Group     string             `json:"group"`
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	End       topology.Offset    `json:"end"`
	Failing   bool               `json:"failing,omitempty"` // for at least failingAfter; otherwise it may only be slow
}

// Run expires reports and announces the others until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for wait.Sleep(ctx, announceInterval) {
		s.expire()
		call.EachOf(s.marksByLeader(), func(leader topology.Ordinal, marks []mark) (call.None, error) {
			return s.announce.At(ctx, leader, marks) // after a failure, the next round repeats them
		})
	}
}

func (s *Service) marksByLeader() map[topology.Ordinal][]mark {
	marks := map[topology.Ordinal][]mark{}
	for _, group := range s.reports.groups() {
		for _, report := range s.reports.of(group) {
			for _, r := range report.records {
				t, ok := s.cfg.Cluster.Topics.Lookup(r.Topic)
				if !ok || int(r.Partition) >= t.Partitions {
					continue
				}
				leader, err := s.cfg.Cluster.Leaders.Leader(t.PartitionToken(r.Partition))
				if err != nil {
					continue
				}
				marks[leader] = append(marks[leader], mark{
					Group: group, Topic: r.Topic, Partition: r.Partition, End: r.End(),
					Failing: r.Error != "" && s.cfg.Now().Sub(r.Since) >= failingAfter,
				})
			}
		}
	}
	return marks
}

func (s *Service) applyMarks(_ context.Context, marks []mark) (call.None, error) {
	until := s.cfg.Now().Add(markLifetime).UnixMilli()
	for _, m := range marks {
		t, ok := s.cfg.Cluster.Topics.Lookup(m.Topic)
		if !ok {
			continue
		}
		if l := s.cfg.Store.Topic(t).Lookup(m.Partition); l != nil {
			l.MarkBlocked(m.Group, m.End, until, m.Failing)
		}
	}
	return call.None{}, nil
}
