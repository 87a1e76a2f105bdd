// Package report holds the operations on links and their results, as the HTTP API encodes them.
package report

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Admin inspects and ends links. Every method works on any broker, for the whole cluster. An unknown
// link is topology.ErrNotFound.
type Admin interface {
	Links(ctx context.Context, c core.Caller) ([]Link, error)
	// Sync copies the link's metadata and committed offsets now.
	Sync(ctx context.Context, c core.Caller, link string) (Sync, error)
	// Promote makes one attempt to open each mirror topic to clients without losing a record.
	Promote(ctx context.Context, c core.Caller, link string, r Promote) ([]Outcome, error)
	// Failover opens mirror topics without contacting the source.
	Failover(ctx context.Context, c core.Caller, link string, r Failover) ([]Outcome, error)
}

// Link is the state of a link.
type Link struct {
	Name    string   `json:"name"`
	Servers []string `json:"servers,omitempty"`
	Sync    Sync     `json:"sync"`
	Topics  []Topic  `json:"topics"`
	// Retired are the former mirrors of topics that the source has deleted.
	Retired []Retired `json:"retired,omitempty"`
}

// Retired is a topic that keeps the records of one that the source has deleted.
type Retired struct {
	Name       string    `json:"name"` // equals FormerName until the topic has been renamed
	FormerName string    `json:"formerName"`
	Time       time.Time `json:"time"`               // when the link followed the deletion
	KeptUntil  time.Time `json:"keptUntil,omitzero"` // absent if it does not expire
}

// Sync is the result of the latest copy of metadata.
type Sync struct {
	Time     time.Time `json:"time,omitzero"` // when the source was last read
	Problems []string  `json:"problems,omitempty"`
	Notes    []string  `json:"notes,omitempty"` // what does not carry over
	// TopicProblems repeats those of Problems that concern a single topic. Brokers of 0.10.0 omit it.
	TopicProblems []TopicProblem `json:"topicProblems,omitempty"`
	// Schemas is when the source's registry was last copied entirely.
	Schemas time.Time `json:"schemas,omitzero"`
	// Jobs is when the definitions of all queues and schedules were last copied.
	Jobs time.Time `json:"jobs,omitzero"`
	// Groups are at the source's offsets. Those in Behind are at the end of a mirror that lags. Those in
	// Ahead have higher offsets in this cluster, those in Active are in use here, and both are left alone.
	Groups []string `json:"groups,omitempty"`
	Behind []string `json:"behind,omitempty"`
	Ahead  []string `json:"ahead,omitempty"`
	Active []string `json:"active,omitempty"`
}

// TopicProblem is a problem that concerns a single topic.
type TopicProblem struct {
	Topic string `json:"topic"`
	Text  string `json:"text"` // as in Sync.Problems
}

// OfTopic formats a problem or a note that concerns a single topic. Brokers and commands of 0.10.0
// recognize it by its beginning.
func OfTopic(topic, format string, args ...any) string {
	return "topic " + topic + ": " + fmt.Sprintf(format, args...)
}

// ProblemOf returns a problem of a topic.
func ProblemOf(topic, format string, args ...any) TopicProblem {
	return TopicProblem{Topic: topic, Text: OfTopic(topic, format, args...)}
}

// AddTopicProblems adds to both lists of problems. It does not write to slices that copies of s share.
func (s *Sync) AddTopicProblems(problems ...TopicProblem) {
	texts := slices.Clip(s.Problems)
	for _, p := range problems {
		texts = append(texts, p.Text)
	}
	s.Problems = texts
	s.TopicProblems = slices.Concat(s.TopicProblems, problems)
}

// Topic is a topic that a link created.
type Topic struct {
	Name       string               `json:"name"`
	State      topology.ImportState `json:"state"`
	Partitions []Partition          `json:"partitions,omitempty"` // until the state is done
	Standby    bool                 `json:"standby,omitempty"`    // its queues and schedules run at the source
}

// Lag returns the sum over the partitions. It is a lower bound unless known is set.
func (t Topic) Lag() (offsets int64, known bool) {
	known = true
	for _, p := range t.Partitions {
		offsets, known = offsets+p.Lag(), known && p.SourceEnd != nil && p.Problem == ""
	}
	return offsets, known
}

// Problem returns the first partition that has failed, or else the first with a problem, or nil.
func (t Topic) Problem() (first *Partition) {
	for i := range t.Partitions {
		if p := &t.Partitions[i]; p.Failed {
			return p
		} else if p.Problem != "" && first == nil {
			first = p
		}
	}
	return first
}

// Partition is a mirror partition as its leader sees it.
type Partition struct {
	Partition topology.Partition `json:"partition"`
	End       topology.Offset    `json:"end"`
	// SourceEnd covers all that the source had stored at Contact. Both are absent if this leader has not
	// reached the source, or the source no longer shows a standby topic.
	SourceEnd *topology.Offset `json:"sourceEnd,omitempty"`
	Contact   time.Time        `json:"contact,omitzero"`
	// Skipped counts the offsets that the source deleted before this leader could copy them.
	Skipped int64  `json:"skipped,omitempty"`
	Problem string `json:"problem,omitempty"`
	Failed  bool   `json:"failed,omitempty"` // the problem is permanent
	Note    string `json:"note,omitempty"`   // what does not carry over: lost records, or a schema
	// Continues is set with Failed if the mirror has lost records or forwards no writes, but still gets new records.
	Continues bool `json:"continues,omitempty"`
	// Margin is set by a failover: the offsets from the last record to the new end.
	Margin topology.OffsetSpan `json:"margin,omitzero"`
	// Newest is set by a failover: the append time of the last mirrored record.
	Newest time.Time `json:"newest,omitzero"`
	// Queues is set on a standby topic, unless the partition is known to have no queue.
	Queues *Progress `json:"queues,omitempty"`
}

// Progress describes the copy of the queues' progress on a partition.
type Progress struct {
	// Time is when the source had that progress. It is absent if this leader has not copied any.
	Time    time.Time `json:"time,omitzero"`
	Problem string    `json:"problem,omitempty"`
}

// NoLeader is the Problem of a partition whose End is unknown.
const NoLeader = "no leader reports on the partition"

// HasStopped reports whether the mirror no longer follows the source, so that SourceEnd says nothing.
func (p Partition) HasStopped() bool { return p.Failed && !p.Continues }

// Lag returns the offsets that are known to be missing.
func (p Partition) Lag() int64 {
	if p.SourceEnd == nil {
		return 0
	}
	return int64(max(0, *p.SourceEnd-p.End))
}

// DefaultQuiet is the default of Promote.Quiet.
const DefaultQuiet = 30 * time.Second

// Promote is a request to promote topics.
type Promote struct {
	Topics []string `json:"topics,omitempty"` // empty means all
	// Quiet is how long the source must have had no writes except forwarded ones.
	Quiet *topology.Duration `json:"quiet,omitempty"`
	// DryRun only reports the problems for which a promotion would wait.
	DryRun bool `json:"dryRun,omitempty"`
}

// Failover is a request to fail over.
type Failover struct {
	Topics []string        `json:"topics,omitempty"` // empty means all
	Margin topology.Offset `json:"margin,omitempty"` // offsets to skip; 0 means 1,000,000
}

// Outcome is the result of a promotion or failover for one topic.
type Outcome struct {
	Topic string `json:"topic"`
	// Problem is empty if the topic is open to clients. Unless Failed is set, a retry may succeed.
	Problem  string `json:"problem,omitempty"`
	Failed   bool   `json:"failed,omitempty"`
	PausedMS int64  `json:"pausedMs,omitempty"` // how long a promotion held writes back
	// Partitions are the mirrors as a failover stopped them. A promotion sets them if it skips a margin.
	Partitions []Partition `json:"partitions,omitempty"`
}
