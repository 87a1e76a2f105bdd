package topology

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/units"
)

// QueuesTopic is the internal log of the definitions of work queues. A name has the
// same coordinator here as in GroupsTopic.
var QueuesTopic = Topic{
	Name:       "@queues",
	ID:         uuid.MustParse("9d1f6c47-2b8e-5c31-a4d0-6e7b35c8f105"),
	Partitions: GroupsTopic.Partitions,
	State:      TopicActive,
}

// LedgersTopic returns the ID of the logs that hold the state of all queues on a topic's partitions.
func LedgersTopic(topic uuid.UUID) uuid.UUID { return uuid.NewSHA1(topic, []byte("ledgers")) }

// Record headers that delay delivery to a queue (Q7).
const (
	HeaderDelay     = "skein-delay"      // a duration from the append time
	HeaderDeliverAt = "skein-deliver-at" // RFC 3339, or Unix ms
)

// CheckDelayHeader returns an error if a record header is meant to delay delivery, but queues would ignore
// or misread it. It is for new records on Skein's own routes: DelayEnd also reads those of other protocols.
func CheckDelayHeader(name string, value []byte) error {
	for _, known := range [...]string{HeaderDelay, HeaderDeliverAt} {
		if name != known && strings.EqualFold(name, known) {
			return fmt.Errorf("record header names are case-sensitive; write %s", known)
		}
	}
	switch name {
	case HeaderDelay:
		if _, err := units.ParseDuration(string(value)); err != nil {
			return cmp.Or(units.RequireUnit(string(value)), err)
		}
	case HeaderDeliverAt:
		if DelayEnd(name, value, 0) == 0 {
			return fmt.Errorf("invalid time %.100q: use RFC 3339 or Unix milliseconds", value)
		}
		// As milliseconds, a time in Unix seconds is in 1970, so its job would run at once.
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err == nil && units.PlausibleEpoch(n, time.Second) {
			return errors.New(units.EpochWarning(n, time.Millisecond))
		}
	}
	return nil
}

// DelayEnd returns when the delay in a record header ends, rounded up, for a record that arrived at the
// given time. Both are Unix ms. It returns 0 for any other header, and for an invalid value.
func DelayEnd(name string, value []byte, arrived int64) int64 {
	const year10000 = 253402300800000
	switch name {
	case HeaderDelay:
		if delay, err := units.ParseDurationOrMillis(string(value)); err == nil && delay > 0 {
			return arrived + 1 + delay.Milliseconds()
		}
	case HeaderDeliverAt:
		if ms, err := strconv.ParseInt(string(value), 10, 64); err == nil && ms < year10000 {
			return max(ms, 0)
		}
		if at, err := time.Parse(time.RFC3339Nano, string(value)); err == nil && at.UnixMilli() < year10000-1 {
			return max(at.Add(time.Millisecond-1).UnixMilli(), 0)
		}
	}
	return 0
}

// Values of QueueSettings.Ordering.
const (
	OrderingNone = "none"
	OrderingKey  = "key"
	// OrderingLatest is key order in which a later job of a key replaces those that are not running (Q17).
	OrderingLatest = "latest"
)

// Bounds of QueueSettings.
const (
	MinLease        = Duration(time.Second)
	MaxLease        = Duration(12 * time.Hour)
	MaxQueueEntries = 50_000 // ready, leased and dead records that a queue tracks in one partition
	maxPerKey       = 256
	maxFilters      = 16
	maxFilterBytes  = 255
)

// QueueSettings say how a queue delivers records.
type QueueSettings struct {
	// From is where the queue starts in a topic that is added to it: earliest, latest, a time, or a
	// duration before that moment.
	From            string   `json:"from"`
	Lease           Duration `json:"lease"`
	MaxDeliveries   int      `json:"maxDeliveries"` // 0 means unlimited
	MaxLeased       int      `json:"maxLeased"`     // per partition
	RetryDelay      Duration `json:"retryDelay"`    // after the first nack; doubles with each delivery
	RetryDelayMax   Duration `json:"retryDelayMax"`
	DeadLetterTopic string   `json:"deadLetterTopic"` // empty drops dead records
	Ordering        string   `json:"ordering"`
	Delays          bool     `json:"delays"` // honor HeaderDelay and HeaderDeliverAt
	Filter          []string `json:"filter"` // required headers, as NAME or NAME=VALUE
	Push            string   `json:"push"`   // the name of a webhook
	Paused          bool     `json:"paused"`

	// These limits are omitted while they are unset (Q13).
	MaxPerKey int  `json:"maxPerKey,omitempty"` // running jobs of one record key in a partition
	MaxRate   Rate `json:"maxRate,omitzero"`    // deliveries of the whole queue
}

// queueDeliveries lets a job outlast an outage: with the default backoff, they take almost two hours.
const queueDeliveries = 30

// DefaultQueueSettings returns the settings of a new queue. One that a Kafka client creates behaves
// like Kafka's share groups.
func DefaultQueueSettings(queue string, kafka bool) QueueSettings {
	g := DefaultGroupSettings(queue)
	s := QueueSettings{
		From: SeekLatest, Lease: Duration(30 * time.Second), MaxDeliveries: g.MaxDeliveries, MaxLeased: 2000,
		RetryDelayMax: g.RetryDelayMax, Ordering: OrderingNone, Filter: []string{},
	}
	if !kafka {
		s.From = SeekEarliest
		s.MaxDeliveries = queueDeliveries
		s.RetryDelay = g.RetryDelay
		s.DeadLetterTopic = g.DeadLetterTopic
		s.Delays = true
	}
	return s
}

// Patched returns s after a JSON merge patch, in which null restores the value in defaults. Errors
// wrap ErrInvalid and name the field.
func (s QueueSettings) Patched(patch []byte, defaults QueueSettings) (QueueSettings, error) {
	var fields map[string]json.RawMessage
	if len(bytes.TrimSpace(patch)) > 0 && (json.Unmarshal(patch, &fields) != nil || fields == nil) {
		return s, fmt.Errorf(`%w queue settings %.100q: expected a JSON object such as {"maxDeliveries":5}`, ErrInvalid, patch)
	}
	const duration = `a duration such as "500ms", "5m" or "1d"`
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		var ok bool
		var allowed string
		switch v := fields[name]; name {
		case "from":
			ok, allowed = set(&s.From, v, defaults.From), "a string"
			s.From = units.NormalizeTime(s.From)
		case "lease":
			ok, allowed = set(&s.Lease, v, defaults.Lease), duration
		case "maxDeliveries":
			ok, allowed = set(&s.MaxDeliveries, v, defaults.MaxDeliveries), "an integer"
		case "maxLeased":
			ok, allowed = set(&s.MaxLeased, v, defaults.MaxLeased), "an integer"
		case "maxPerKey":
			ok, allowed = set(&s.MaxPerKey, v, defaults.MaxPerKey), "an integer"
		case "maxRate":
			text := string(v) // unless it is a JSON string or null, so that ParseRate explains a bare number
			set(&text, v, defaults.MaxRate.String())
			rate, err := ParseRate(text)
			if err != nil {
				return s, err
			}
			s.MaxRate, ok = rate, true
		case "retryDelay":
			ok, allowed = set(&s.RetryDelay, v, defaults.RetryDelay), duration
		case "retryDelayMax":
			ok, allowed = set(&s.RetryDelayMax, v, defaults.RetryDelayMax), duration
		case "deadLetterTopic":
			ok, allowed = set(&s.DeadLetterTopic, v, defaults.DeadLetterTopic), "a topic name"
		case "ordering":
			ok, allowed = set(&s.Ordering, v, defaults.Ordering), `"none", "key" or "latest"`
		case "delays":
			ok, allowed = set(&s.Delays, v, defaults.Delays), "true or false"
		case "filter":
			ok, allowed = set(&s.Filter, v, defaults.Filter), `a list of headers such as ["type=image"]`
		case "push":
			ok, allowed = set(&s.Push, v, defaults.Push), "the name of a webhook"
		case "paused":
			ok, allowed = set(&s.Paused, v, defaults.Paused), "true or false"
		default:
			return s, fmt.Errorf("%w queue setting %.100q: must be one of topics, from, lease, maxDeliveries, maxLeased, maxPerKey, "+
				"maxRate, retryDelay, retryDelayMax, deadLetterTopic, ordering, delays, filter, push, paused", ErrInvalid, name)
		}
		if !ok {
			return s, fmt.Errorf("%w %s %.100s: must be %s", ErrInvalid, name, fields[name], allowed)
		}
	}
	if fields["retryDelayMax"] == nil {
		s.RetryDelayMax = max(s.RetryDelayMax, s.RetryDelay)
	}
	return s, s.Check()
}

func set[T any](field *T, value json.RawMessage, fallback T) bool {
	var v *T
	if json.Unmarshal(value, &v) != nil {
		return false
	}
	if *field = fallback; v != nil {
		*field = *v
	}
	return true
}

// Check returns ErrInvalid for a setting that is out of range.
func (s *QueueSettings) Check() error {
	badFilter := func(h string) bool { return h == "" || len(h) > maxFilterBytes }
	switch _, err := s.Start(time.Now()); {
	case err != nil:
		return err
	case s.MaxLeased < 1 || s.MaxLeased > MaxQueueEntries:
		return fmt.Errorf("%w maxLeased %d: must be between 1 and %d", ErrInvalid, s.MaxLeased, MaxQueueEntries)
	case s.Ordering != OrderingNone && !s.KeepsKeyOrder():
		return fmt.Errorf(`%w ordering %.100q: must be "none", "key" or "latest"`, ErrInvalid, s.Ordering)
	case s.MaxPerKey < 0 || s.MaxPerKey > maxPerKey:
		return fmt.Errorf("%w maxPerKey %d: must be between 1 and %d, or 0 for no limit", ErrInvalid, s.MaxPerKey, maxPerKey)
	case s.MaxPerKey > 0 && s.KeepsKeyOrder():
		return fmt.Errorf("%w maxPerKey %d: cannot be combined with ordering %q, which runs one job per key", ErrInvalid, s.MaxPerKey, s.Ordering)
	case len(s.Filter) > maxFilters || slices.ContainsFunc(s.Filter, badFilter):
		return fmt.Errorf("%w filter: must be at most %d headers of 1 to %d bytes", ErrInvalid, maxFilters, maxFilterBytes)
	case slices.ContainsFunc(s.Filter, s.neverMatches):
		return fmt.Errorf("%w filter %q: must be headers that a record has all at once, each as NAME or NAME=VALUE", ErrInvalid, s.Filter)
	case len(s.Push) > 255:
		return CheckName("push", s.Push)
	}
	if err := CheckLease(time.Duration(s.Lease)); err != nil {
		return err
	}
	retries := s.Retries()
	if retries.DeadLetterTopic == "" {
		retries.DeadLetterTopic = DeadLetterCycleTopic // any valid name
	}
	return retries.Check()
}

// KeepsKeyOrder reports whether the jobs of a key run one at a time, and never after a later one (Q6).
func (s *QueueSettings) KeepsKeyOrder() bool {
	return s.Ordering == OrderingKey || s.Ordering == OrderingLatest
}

// neverMatches recognizes a comparison or an alternative, which would silently skip every record.
func (s *QueueSettings) neverMatches(header string) bool {
	name, _, hasValue := strings.Cut(header, "=")
	isAlternative := func(other string) bool { return other != header && strings.HasPrefix(other, name+"=") }
	return hasValue && (name == "" || strings.TrimRight(name, "!<>~ ") != name || slices.ContainsFunc(s.Filter, isAlternative))
}

// CheckLease returns ErrInvalid for the duration of a lease that is out of range.
func CheckLease(d time.Duration) error {
	if d := Duration(d); d < MinLease || d > MaxLease {
		return fmt.Errorf("%w lease %s: must be between %s and %s", ErrInvalid, d, MinLease, MaxLease)
	}
	return nil
}

// Retries returns the settings that a queue shares with native groups.
func (s *QueueSettings) Retries() GroupSettings {
	return GroupSettings{s.MaxDeliveries, s.RetryDelay, s.RetryDelayMax, s.DeadLetterTopic, true}
}

// Start returns the seek that From stands for, without a topic.
func (s *QueueSettings) Start(now time.Time) (SeekRequest, error) {
	if s.From == SeekEarliest || s.From == SeekLatest {
		return SeekRequest{To: s.From}, nil
	}
	at, err := units.ParseTimeOrAgo(s.From, time.UTC, now)
	if err != nil {
		return SeekRequest{}, fmt.Errorf(`%w from %.100q: must be "earliest", "latest", a time, or a duration such as "1h"`, ErrInvalid, s.From)
	}
	return SeekRequest{To: SeekTime, Time: at.UTC().Format(time.RFC3339Nano), Clock: ClockRecord}, nil
}

// Queue is the definition of a work queue. A Kafka share group is a queue.
type Queue struct {
	Name   string    `json:"name"`
	ID     uuid.UUID `json:"id"`     // a queue that is created again gets a new one
	Topics []string  `json:"topics"` // sorted
	QueueSettings
	Creator string `json:"creator,omitempty"` // the principal that its memory is charged to

	Kafka        bool              `json:"kafka,omitempty"`        // it was created with Kafka's defaults
	KafkaConfigs map[string]string `json:"kafkaConfigs,omitempty"` // as a Kafka client wrote them
	// ConfigOnly means that only Kafka configs were set for the name. Such a queue is not listed, and
	// another kind of group can have its name.
	ConfigOnly bool `json:"configOnly,omitempty"`

	SQS *SQSDefinition `json:"sqs,omitempty"` // nil unless an SQS client has changed the queue; lists omit it
}

// QueueCounts counts the records of a queue.
type QueueCounts struct {
	Backlog int64 `json:"backlog"` // due or leased
	// Runnable is the part of Backlog that workers could hold now, including what they do hold. It
	// omits the records that wait for their key, the end of a pause or a limit.
	Runnable int64 `json:"runnable"`
	Leased   int64 `json:"leased"`
	Delayed  int64 `json:"delayed"` // waiting for their delay or a retry
	// Retrying counts the unsettled records whose last delivery failed.
	Retrying      int64   `json:"retrying"`
	OldestSeconds float64 `json:"oldestSeconds"` // how long the oldest record of Backlog has been due
	// Estimated means that some records have not been read yet, and count as due.
	Estimated bool `json:"estimated,omitempty"`
	// RetentionUsed is how much of retentionMs or retentionBytes the oldest unsettled record has used.
	// Retention deletes it at 1. A limit that waits for the queue does not count.
	RetentionUsed float64 `json:"retentionUsed,omitempty"`

	// The totals count since the queue was created.
	Acked int64 `json:"acked"`
	Dead  int64 `json:"dead"` // given up, whether or not there is a dead-letter topic
	Lost  int64 `json:"lost"` // offsets that were deleted from the topic before they were settled
	// Canceled includes the purged jobs.
	Canceled int64 `json:"canceled"`
	// Replaced counts the jobs that were skipped for a later one of their key (Q17).
	Replaced int64 `json:"replaced"`
	// Resolved is the part of Dead whose letters were retried or discarded. It can be too low.
	Resolved int64 `json:"resolved,omitempty"`
	// LostAt is when Lost last grew.
	LostAt time.Time `json:"lostAt,omitzero"`
	DeadLetterStatus
	PushStatus
}

// PushStatus is the last failure of a queue's webhook that the partitions' leaders have seen.
type PushStatus struct {
	PushError   string    `json:"pushError,omitempty"`
	PushErrorAt time.Time `json:"pushErrorAt,omitzero"`
}

// Add adds the counts of another partition.
func (c *QueueCounts) Add(o *QueueCounts) {
	c.Backlog, c.Leased, c.Delayed, c.Retrying = c.Backlog+o.Backlog, c.Leased+o.Leased, c.Delayed+o.Delayed, c.Retrying+o.Retrying
	c.Acked, c.Dead, c.Lost, c.OldestSeconds = c.Acked+o.Acked, c.Dead+o.Dead, c.Lost+o.Lost, max(c.OldestSeconds, o.OldestSeconds)
	c.StuckDeadLetters, c.DeadLetterError = c.StuckDeadLetters+o.StuckDeadLetters, max(c.DeadLetterError, o.DeadLetterError)
	c.Runnable += o.Runnable
	c.Canceled += o.Canceled
	c.Replaced += o.Replaced
	c.Resolved += o.Resolved
	c.Estimated = c.Estimated || o.Estimated
	c.RetentionUsed = max(c.RetentionUsed, o.RetentionUsed)
	if o.LostAt.After(c.LostAt) {
		c.LostAt = o.LostAt
	}
	if o.PushErrorAt.After(c.PushErrorAt) {
		c.PushStatus = o.PushStatus
	}
}

// The values of QueuePartition.Limit that Q13 adds.
const (
	LimitPerKey = "maxPerKey"
	LimitRate   = "maxRate"
)

// QueuePartition is where a queue stands in a partition.
type QueuePartition struct {
	Topic     string    `json:"topic"`
	Partition Partition `json:"partition"`
	QueueCounts
	LogStart Offset `json:"logStart"` // the first offset that is still stored
	Start    Offset `json:"start"`    // the lowest unsettled offset, or End
	End      Offset `json:"end"`      // of the committed records
	// Limit names the limit that stops deliveries or the scan: maxLeased, maxPerKey, maxRate, entries or
	// queue-memory.
	Limit string `json:"limit,omitempty"`
	// Retaining means that retention is waiting for the record at Start (Q10).
	Retaining bool `json:"retaining,omitempty"`
	// BacklogFull means that producers are rejected because of the records from Start on (Q10).
	BacklogFull bool `json:"backlogFull,omitempty"`
	// Compacted means that compaction deletes the unfinished jobs of the topic. A share group never has it (Q16).
	Compacted bool `json:"compacted,omitempty"`
	// LastReceive is when a worker last asked the partition's leader for records.
	LastReceive time.Time `json:"lastReceive,omitzero"`
	// WaitsFor names the jobs that the queue must finish before this partition continues (T9).
	WaitsFor Waits `json:"waitsFor,omitempty"`
	// KeyStart and Next are set only for a queue with key order on a topic with boundaries.
	// Read them with FirstInKeyOrder and FirstUnscanned.
	KeyStart Offset `json:"keyStart,omitempty"`
	Next     Offset `json:"next,omitempty"`

	OldestLease *OldestLease `json:"oldestLease,omitempty"` // nil if no job is running
	// LongestRunSeconds is the longest that a job has run before its ack, rounded up. It is halved for each
	// week in which jobs were shorter. 0 means that it is unknown.
	LongestRunSeconds int64 `json:"longestRunSeconds,omitempty"`
}

// OldestLease is the job of a partition that has been running longest.
type OldestLease struct {
	Offset    Offset  `json:"offset"`
	Worker    string  `json:"worker,omitempty"`
	Seconds   float64 `json:"seconds"`             // since its delivery
	BlocksKey bool    `json:"blocksKey,omitempty"` // later jobs of its key wait for it
}

// FirstInKeyOrder returns the offset of the first job that other partitions may wait for (T9).
func (p *QueuePartition) FirstInKeyOrder() Offset { return max(p.Start, p.KeyStart) }

// FirstUnscanned returns the offset at which the partition may wait for others.
func (p *QueuePartition) FirstUnscanned() Offset { return max(p.Start, p.Next) }

// QueueStatus is a queue with its counts.
type QueueStatus struct {
	Queue
	QueueCounts
	Partitions []QueuePartition `json:"partitions,omitempty"` // by topic and partition
	// Incomplete means that the counts omit the topics that the caller may not describe or, in a list,
	// partitions without a leader.
	Incomplete bool `json:"incomplete,omitempty"`
	// Members are those of the Kafka share group. Only the group routes show them.
	Members []GroupMember `json:"-"`
}

// QueueState is the state of an unsettled record.
type QueueState string

// States of a QueueEntry.
const (
	StateReady   QueueState = "ready"
	StateLeased  QueueState = "leased"
	StateWaiting QueueState = "waiting" // for its delay or a retry
	StateHeld    QueueState = "held"    // by a transaction
	StateDead    QueueState = "dead"    // its dead letter is not written yet
)

// QueueEntry is an unsettled record that a queue has examined.
type QueueEntry struct {
	Topic      string     `json:"topic"`
	Partition  Partition  `json:"partition"`
	Offset     Offset     `json:"offset"`
	State      QueueState `json:"state"`
	Deliveries int        `json:"deliveries"`
	Since      time.Time  `json:"since"`                // its append time, or the end of its delay
	Due        time.Time  `json:"due,omitzero"`         // when its lease or its wait ends
	Reason     string     `json:"reason,omitempty"`     // of its last failure
	Successors int        `json:"successors,omitempty"` // later records of its key that wait for it
	Worker     string     `json:"worker,omitempty"`     // that is running it, or has recently finished it

	// The times are those of its running or recent delivery.
	StartedAt time.Time `json:"startedAt,omitzero"`
	EndedAt   time.Time `json:"endedAt,omitzero"`
	Failure   *Failure  `json:"failure,omitempty"` // belongs to Reason; only a Job has it
}
