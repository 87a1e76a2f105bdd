package lag

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Status is a verdict. Its numbers are Burrow's, which dashboards and templates rely on.
type Status int

// A group is NotFound, OK, Warn or Err. A partition is OK, Warn, Stop, Stall or Rewind.
// GroupStatus.WithUnknownLag can make either Unknown, and so can OmitsTopics a group.
const (
	NotFound Status = iota
	OK              // keeps up, or catches up
	Warn            // commits, but falls behind
	Err             // a partition is in one of the states below
	Stop            // is stuck, and has no consumer
	Stall           // is stuck, although its consumer is alive
	Rewind          // the offset moved back
)

var statusNames = [...]string{"NOTFOUND", "OK", "WARN", "ERR", "STOP", "STALL", "REWIND"}

// String returns the name in capitals, as the API shows it.
func (s Status) String() string {
	if s < 0 || int(s) >= len(statusNames) {
		return "UNKNOWN"
	}
	return statusNames[s]
}

var statusLabels = map[Status]string{
	Unknown: "Unknown", NotFound: "No data", OK: "Healthy", Warn: "Warning", Err: "Failing", Stop: "Stopped", Stall: "Stalled", Rewind: "Rewound",
}

// PausedLabel replaces the Label of a queue that is paused.
const PausedLabel = "Paused"

// Label returns the name that the console and the CLI show. For a group, they show its worst partition's.
func (s Status) Label() string { return statusLabels[s] }

// MarshalText writes the name.
func (s Status) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads the name.
func (s *Status) UnmarshalText(b []byte) error {
	for status := Status(Unknown); status <= Rewind; status++ {
		if status.String() == string(b) {
			*s = status
			return nil
		}
	}
	return fmt.Errorf("unknown status %q", b)
}

// GroupStatus is the verdict on a group, with all that it rests on.
type GroupStatus struct {
	Cluster     string            `json:"cluster"`
	Group       string            `json:"group"`
	Status      Status            `json:"status"`
	Cause       string            `json:"cause,omitempty"` // of the worst partition
	Complete    float64           `json:"complete"`        // share of partitions with a full window
	Lag         int64             `json:"lag"`             // records, all partitions
	Bytes       int64             `json:"bytes"`           // stored, of the partitions where that is known
	Seconds     float64           `json:"seconds"`         // age of the oldest record that waits
	Members     int               `json:"members"`
	Retries     int64             `json:"retries,omitempty"`
	DeadLetters int64             `json:"recentDeadLetters,omitempty"`
	Desired     int               `json:"desiredConsumers,omitempty"` // members that would keep up at the present pace; 0 when not known
	Partitions  []PartitionStatus `json:"partitions"`

	// These sum up the partitions of a consumer group. A queue has them in Queue.
	RetentionUsed float64   `json:"retentionUsed,omitempty"`
	Lost          int64     `json:"lost,omitempty"` // of the partitions that have a LostAt
	LostAt        time.Time `json:"lostAt,omitzero"`

	// Unmonitored means that the status rests on one sample, because the monitor is full.
	Unmonitored bool `json:"unmonitored,omitempty"`
	// Incomplete means that a partition is Unknown, or that the group may read further topics whose
	// offsets cannot be read. See CheckKnown.
	Incomplete bool `json:"incomplete,omitempty"`
	// OmitsTopics means that the status and the totals leave out topics that the caller may not describe.
	OmitsTopics bool `json:"omitsTopics,omitempty"`
	// Queue is set for a work queue, whose Lag is its backlog.
	Queue *topology.QueueCounts `json:"queue,omitempty"`
}

// PartitionStatus is the verdict on a partition.
type PartitionStatus struct {
	Topic       string  `json:"topic"`
	Partition   int32   `json:"partition"`
	Status      Status  `json:"status"`
	Cause       string  `json:"cause,omitempty"`
	Complete    float64 `json:"complete"`
	Owner       string  `json:"owner,omitempty"` // host of the member that reads it
	ClientID    string  `json:"clientId,omitempty"`
	Member      string  `json:"member,omitempty"`
	LogStart    int64   `json:"logStart"`
	LogEnd      int64   `json:"logEnd"`
	Lag         int64   `json:"lag"`
	Bytes       int64   `json:"bytes"`
	Seconds     float64 `json:"seconds"`          // age of the oldest record that waits; 0 when none does
	Method      string  `json:"method,omitempty"` // how seconds is known: exact, estimated, or at-least
	Lost        int64   `json:"lost"`             // records that were deleted before the group read them
	Retention   float64 `json:"retention"`        // share of the stored records that waits; near 1 they may be deleted unread
	Retries     int64   `json:"retries,omitempty"`
	DeadLetters int64   `json:"recentDeadLetters,omitempty"` // see Failures
	Window      []Slot  `json:"window"`                      // last commits, oldest first
	Listed      bool    `json:"-"`                           // a member was seen that owns it

	RetentionUsed float64   `json:"retentionUsed,omitempty"` // see Retention.Used
	LostAt        time.Time `json:"lostAt,omitzero"`         // when Lost last grew, if that is recent

	Queue *topology.QueueCounts `json:"queue,omitempty"` // set for a work queue
	// WaitsFor names the records that the group must finish before this partition continues.
	WaitsFor topology.Waits `json:"waitsFor,omitempty"`
	// Unknown means that no leader serves the partition, so the other values are outdated or absent.
	Unknown bool `json:"unknown,omitempty"`
}

// Committed returns the newest commit.
func (p *PartitionStatus) Committed() (Slot, bool) {
	if len(p.Window) == 0 {
		return Slot{}, false
	}
	return p.Window[len(p.Window)-1], true
}

// Worst returns the first partition with the greatest lag, or nil without partitions.
func (g *GroupStatus) Worst() *PartitionStatus {
	var worst *PartitionStatus
	for i := range g.Partitions {
		if worst == nil || g.Partitions[i].Lag > worst.Lag {
			worst = &g.Partitions[i]
		}
	}
	return worst
}

// blame sets a status and its cause, to which it adds the partition's owner.
func (p *PartitionStatus) blame(status Status, cause string) {
	p.Status = status
	switch {
	case cause == "":
		p.Cause = ""
	case p.Member != "":
		p.Cause = cause + " (assigned to member " + p.Member + ")"
	case p.ClientID != "":
		p.Cause = cause + " (assigned to client " + p.ClientID + ")"
	default:
		p.Cause = cause + " (unassigned)"
	}
}

// Summarize sets the status and the totals of a group from its partitions.
func Summarize(g *GroupStatus, strict bool) {
	full, counted := 0, 0
	worst := &PartitionStatus{Status: OK}
	for i := range g.Partitions {
		p := &g.Partitions[i]
		if strict || len(p.Window) > 0 {
			counted++
		}
		if p.Complete >= 1 {
			full++
		}
		if p.isWorseThan(worst) {
			worst = p
			g.Cause = p.Cause
		}
		g.addRetention(p)
		if p.Queue != nil {
			g.Queue = cmp.Or(g.Queue, &topology.QueueCounts{})
			g.Queue.Add(p.Queue)
		}
		g.Lag += p.Lag
		g.Bytes += p.Bytes
		g.Retries += p.Retries
		g.DeadLetters += p.DeadLetters
		g.Seconds = max(g.Seconds, p.Seconds)
	}
	g.Status = min(worst.Status, Err)
	hasFurtherLag := g.Queue == nil && g.Lag > worst.Lag
	if g.Cause != "" && hasFurtherLag { // the lag in the cause would pass for the group's
		g.Cause = fmt.Sprintf("total lag is %d; partition %d of %s: %s", g.Lag, worst.Partition, worst.Topic, g.Cause)
	}
	if g.Unmonitored {
		g.Cause = strings.TrimPrefix(g.Cause+"; not monitored (lag-max-partitions), so the status rests on one sample", "; ")
	}
	if counted > 0 {
		g.Complete = float64(full) / float64(counted)
	}
}
