package blocked

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// reportLifetime is how long a report counts. Members repeat theirs every few seconds.
const reportLifetime = 30 * time.Second

// recordBytes estimates the memory of a topology.BlockedRecord without its texts.
const recordBytes = 160

// report is what a member last told this broker. It is immutable.
type report struct {
	received  time.Time
	records   []topology.BlockedRecord
	dropped   bool   // there was no space for the records
	principal string // is charged for bytes
	bytes     int64
}

// reportTable holds the reports that this broker has received.
type reportTable struct {
	memory *fair.Pool

	mu      sync.Mutex
	byGroup map[string]map[string]*report // and by member
}

// put replaces a member's report. Without space, it keeps only the fact that there was one.
func (t *reportTable) put(group, member string, r *report) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.byGroup[group][member]; old != nil {
		t.memory.Release(old.principal, old.bytes)
	}
	var err error
	if r.bytes > 0 {
		err = t.memory.Reserve(r.principal, r.bytes)
	}
	if err != nil {
		r = &report{received: r.received, dropped: true}
	}
	if t.byGroup[group] == nil {
		t.byGroup[group] = map[string]*report{}
	}
	t.byGroup[group][member] = r
	return err
}

// remove deletes r, unless it has been replaced.
func (t *reportTable) remove(group, member string, r *report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byGroup[group][member] != r {
		return
	}
	t.memory.Release(r.principal, r.bytes)
	delete(t.byGroup[group], member)
	if len(t.byGroup[group]) == 0 {
		delete(t.byGroup, group)
	}
}

func (t *reportTable) groups() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.byGroup))
}

func (t *reportTable) of(group string) map[string]*report {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.byGroup[group])
}

// Report replaces the report of a member, which principal has registered for topics. See
// core.BlockedRecords.
func (s *Service) Report(principal, group, member string, topics []string, records []topology.BlockedRecord) error {
	r := &report{received: s.cfg.Now(), principal: principal}
	for _, record := range records {
		if len(r.records) == core.MaxBlockedRecords {
			break
		}
		if !slices.Contains(topics, record.Topic) {
			continue
		}
		record.Member = member
		record.Truncate(core.MaxNackReason)
		r.records = append(r.records, record)
		r.bytes += int64(recordBytes + len(record.Topic) + len(record.Error) + len(record.Location) + len(record.Host))
	}
	return s.reports.put(group, member, r)
}

// expire frees the reports that are too old, and those of former members.
func (s *Service) expire() {
	for _, group := range s.reports.groups() {
		for member, r := range s.reports.of(group) {
			if !s.isCurrent(group, member, r) {
				s.reports.remove(group, member, r)
			}
		}
	}
}

func (s *Service) isCurrent(group, member string, r *report) bool {
	return s.cfg.Now().Sub(r.received) < reportLifetime && s.cfg.Members.IsMember(group, member)
}

// memberReport is a report as brokers exchange it.
type memberReport struct {
	Member  string                   `json:"member"`
	AgeMS   int64                    `json:"ageMs"` // an age, because the brokers' clocks differ
	Records []topology.BlockedRecord `json:"records,omitempty"`
	Dropped bool                     `json:"dropped,omitempty"`
}

func (s *Service) localReports(_ context.Context, group string) (list []memberReport, _ error) {
	for member, r := range s.reports.of(group) {
		if s.isCurrent(group, member, r) {
			age := s.cfg.Now().Sub(r.received)
			list = append(list, memberReport{Member: member, AgeMS: age.Milliseconds(), Records: r.records, Dropped: r.dropped})
		}
	}
	return list, nil
}

// List returns the newest report of each member of a group.
func (s *Service) List(ctx context.Context, group string) (list topology.BlockedList, _ error) {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return list, err
	}
	peers := s.cfg.Cluster.Peers.Live()
	list.Incomplete = !s.cfg.Cluster.CoversReplicas(peers)
	brokers := append([]topology.Ordinal{s.cfg.Cluster.Self}, peers...)
	newest := map[string]memberReport{}
	for _, result := range s.list.AtEach(ctx, brokers, group) {
		if result.Err != nil {
			list.Incomplete = true
		}
		for _, r := range result.Value {
			if other, seen := newest[r.Member]; !seen || r.AgeMS < other.AgeMS {
				newest[r.Member] = r
			}
		}
	}
	for _, r := range newest {
		list.Records = append(list.Records, r.Records...)
		list.Incomplete = list.Incomplete || r.Dropped
	}
	slices.SortFunc(list.Records, func(a, b topology.BlockedRecord) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), strings.Compare(a.Member, b.Member))
	})
	return list, nil
}
