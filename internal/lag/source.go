package lag

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Source watches one cluster. Its constructor checks the settings, connects to nothing, and returns an error that names each wrong setting
// (see [SettingError]).
type Source interface {
	// Run tells out what it sees until ctx ends, and returns when all that it started has ended. A cluster that cannot be reached is no reason to
	// return: the source says so with [Health] and goes on trying. An error means that trying again is of no use.
	Run(ctx context.Context, out Sink) error
}

// Dater is a Source that can also tell when records were written, for the lag in seconds. Without it the times are estimated from the ends
// that were seen before.
type Dater interface {
	// Written returns for each place when the record at its offset was written, or the next one that is still there. The zero time means not known.
	// The call may overlap with Run.
	Written(ctx context.Context, at []Place) ([]time.Time, error)
}

// Place is an offset in a partition.
type Place struct {
	Topic     string
	Partition int32
	Offset    int64
}

// Sink takes what one source sees of its cluster. Calls may overlap, but what concerns one group must come in order. Nothing that is handed over
// may be changed afterwards.
type Sink interface {
	// Observe applies the observations in order. It does not wait for anything but a lock.
	Observe(seen ...Observation)
	// Readings returns the last [Reading] of each partition that a snapshot of an earlier run held, so that a source can go on from there. It is
	// empty when there is none.
	Readings() []Reading
	// Unscanned lists the backlogs for which a [Gap] is wanted, most urgent first.
	Unscanned() []Span
}

// Observation is one of the types below.
type Observation interface{ observation() }

// Ends are ends of partitions, all asked for at the same time.
type Ends struct {
	At         time.Time // when the answer came
	Partitions []PartitionEnd
	Group      string // if set, other groups are not compared with these ends until the next ones
}

// PartitionEnd is where a partition begins and ends. Partitions without a leader are left out.
type PartitionEnd struct {
	Topic     string
	Partition int32
	Start     int64 // the first record that is still there
	End       int64 // the offset that the next record will get
	Count     int32 // partitions of the topic, where no Topics come; else 0

	Margins topology.Margins // offsets that the source knows to hold no records
}

// Topics is the whole list of topics with their partitions. A topic that was known and is not in it is gone; one whose ID has changed was deleted
// and made again, which forgets all commits to the old one.
type Topics struct {
	Topics []Topic
}

// Topic is a topic as the cluster describes it.
type Topic struct {
	Name       string
	ID         [16]byte // all zero if the cluster has no ids
	Partitions int32
}

// Commits are positions that groups have stored.
type Commits struct {
	Commits []Commit
}

// Commit is the position that a group has stored for a partition.
type Commit struct {
	Group     string
	Topic     string
	Partition int32
	Offset    int64     // the next record that the group wants
	Time      time.Time // when the group stored it, by the clock of the cluster
	Order     int64     // grows with each commit of the partition; the same commit seen twice has the same order
	End       int64     // the end of the partition at that moment, if the source knows it exactly, else 0
	CaughtUp  time.Time // when the group had nothing to read last, if the source knows it from commits that it does not tell of

	// Assumed means that the group has not committed yet, and has at least the records from Offset on
	// to read. Its first commit may be lower.
	Assumed bool

	// Follows has the records of other partitions that the group must finish before the one at Offset.
	// It may include finished ones.
	Follows topology.Waits
}

// CommitGone means that the stored position of a group was deleted, or has expired.
type CommitGone struct {
	Group     string
	Topic     string
	Partition int32
}

// Members are all members of a group now. They replace those that were known.
type Members struct {
	Group   string
	Members []Member
}

// Member is a consumer in a group.
type Member struct {
	ID         string
	ClientID   string
	Host       string // as the cluster writes it; Kafka puts a slash in front
	Partitions []TopicPartitions
}

// TopicPartitions are partitions of one topic.
type TopicPartitions struct {
	Topic      string
	Partitions []int32
}

// Groups is the whole list of groups that the cluster knows. Any other is gone.
type Groups struct {
	Groups []string
}

// RoundEnd means that a source, which reports every offset in every round, has finished one. Offsets that
// stay unreported for MissedRounds rounds were deleted.
type RoundEnd struct{}

// PartialRound takes the place of RoundEnd if a part of the cluster could not be read. Until the next round
// ends, all that it did not read is unknown, and so is whether further groups exist.
type PartialRound struct {
	Read map[string][]string // the topics whose offsets it has read, by group
}

// GroupGone means that a group was deleted.
type GroupGone struct {
	Group string
}

// Health tells how the connection to the cluster is. A source says it at the start and at each change.
type Health struct {
	Up    bool  // the cluster answers
	Ready bool  // all that was there before the start has been read; stays true after it was true
	Err   error // why it is not up
}

// Reading is how far a source has read a partition of the topic that commits are taken from. The observations up to Next have been handed over
// before. It is kept together with the windows in a snapshot, and shown as the monitor's own lag.
type Reading struct {
	Partition int32
	Next      int64 // the record to go on with
	End       int64 // the end of the partition, as far as known
	Replay    int64 `json:",omitempty"` // a restart reads from Next-Replay to recover open transactions
}

// Owners say who reads some partitions of a group now. Others of the group stay as they were.
type Owners struct {
	Group  string
	Owners []Owner
}

// Owner is who reads a partition.
type Owner struct {
	Topic     string
	Partition int32
	Member    string // empty: nobody
	// LagUnknown means that Member has never committed on the partition, which has records. It makes the
	// partition part of the group, as a commit does.
	LagUnknown bool
}

// Backlogs tell what waits behind positions of groups.
type Backlogs struct {
	Backlogs []Backlog
}

// Backlog is what waits for a group on a partition.
type Backlog struct {
	Group     string
	Topic     string
	Partition int32
	Offset    int64     // the position of the group that this is about
	Bytes     int64     // stored, from there to the end; 0 if not known
	Since     time.Time // when the record at Offset was written; zero if not known
	Failures  Failures
	Retention Retention
	Committed int64 // when the group last committed, Unix ms; 0 if not known
}

// Skipped counts records or answers that a source could not use. Each reason is a series of its own in the metrics, so it is one of a few
// constant words such as "value_version".
type Skipped struct {
	Reason string
	Count  int
}

func (Ends) observation()         {}
func (Topics) observation()       {}
func (Commits) observation()      {}
func (CommitGone) observation()   {}
func (Members) observation()      {}
func (Owners) observation()       {}
func (Groups) observation()       {}
func (GroupGone) observation()    {}
func (RoundEnd) observation()     {}
func (PartialRound) observation() {}
func (Health) observation()       {}
func (Reading) observation()      {}
func (Skipped) observation()      {}
func (Backlogs) observation()     {}

// Lease lets one of several monitors do what only one should do: notify.
type Lease interface {
	// Hold waits until the lease is ours, then calls work. held ends when the lease is lost or ctx ends; work must return soon after. The lease
	// is given back when work has returned. Hold returns nil when work returned, so that the caller may ask for the lease again, and an error
	// when ctx ended first or the lease can never be had.
	Hold(ctx context.Context, work func(held context.Context, memo Memo)) error
}

// Memo is what one holder of a lease leaves to the next. It can be used until work returns, by one goroutine at a time.
type Memo interface {
	// Read returns what was written last, by whoever held the lease then; nothing if nobody did.
	Read(ctx context.Context) ([]byte, error)
	// Write replaces it with some JSON. It may work for a moment after held has ended; not once another monitor has the lease.
	Write(ctx context.Context, b []byte) error
}
