// Package history remembers what has recently happened to the jobs of the partitions that this broker
// leads, or has led. It keeps three things, all in bounded memory:
//
//   - the last deliveries of each queue and topic that have ended (log.go),
//   - their counts and times for each minute of the last hour (minutes.go),
//   - each queue's totals, as metrics (metrics.go).
//
// Nothing is stored or replicated, so a job costs no further write, and a restart forgets this broker's
// part. A job's state therefore always comes from its ledger. The history only adds details to it.
package history

import (
	"cmp"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// KeepInterval is how often the caller must call Keep for each queue that it serves, and then Expire.
	KeepInterval = 10 * time.Second

	// The logs share the memory equally, within these bounds.
	minLogBytes = 8 << 10
	maxLogBytes = 512 << 10
	minLogs     = 16
)

// Store is the history of one broker. It is safe for concurrent use.
type Store struct {
	bytes   int64
	logs    *fair.Pool // one unit for each log, charged to the queue's creator
	started time.Time

	mu        sync.Mutex
	queues    map[string]*queue
	labeled   int    // queues that have totals of their own
	unlabeled totals // of all others
}

type queue struct {
	id       uuid.UUID
	creator  string
	keptAt   time.Time
	missedAt time.Time          // when an event last found no log
	logs     map[uuid.UUID]*log // by topic
	totals   *totals            // nil if it has no series of its own
}

// New returns a Store that uses about the given memory. r may be nil.
func New(now time.Time, bytes int64, r prometheus.Registerer) *Store {
	s := &Store{
		bytes:   bytes,
		logs:    fair.NewPool("queue_histories", max(minLogs, bytes/minLogBytes)),
		started: now,
		queues:  map[string]*queue{},
	}
	s.logs.Register(r)
	if r != nil {
		r.MustRegister(collector{s})
	}
	return s
}

// Keep preserves the history of an idle queue, and exports its metrics before its first job.
func (s *Store) Keep(now time.Time, definition *topology.Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keep(now, definition)
}

func (s *Store) keep(now time.Time, definition *topology.Queue) *queue {
	q := s.queues[definition.Name]
	if q == nil {
		q = &queue{logs: map[uuid.UUID]*log{}}
		s.queues[definition.Name] = q
	}
	if q.id != definition.ID { // it is new, or was created again
		s.dropLogs(q)
		q.id = definition.ID
		q.creator = definition.Creator
	}
	if q.totals == nil && s.labeled < maxLabeledQueues && utf8.ValidString(definition.Name) {
		q.totals = new(totals)
		s.labeled++
	}
	q.keptAt = now
	return q
}

func (s *Store) dropLogs(q *queue) {
	s.logs.Release(q.creator, int64(len(q.logs)))
	clear(q.logs)
}

// Record adds one or more events of a partition. It does not keep the slice.
func (s *Store) Record(definition *topology.Queue, partition topology.LogID, events []Event) {
	now := time.UnixMilli(events[0].At)
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.keep(now, definition)
	cmp.Or(q.totals, &s.unlabeled).add(events)

	l := q.logs[partition.Topic]
	if l == nil {
		err := s.logs.Reserve(q.creator, 1)
		if err != nil {
			q.missedAt = now
			return
		}
		l = &log{limit: s.logBytes()}
		q.logs[partition.Topic] = l
	}
	l.usedAt = now
	for i := range events {
		l.add(partition.Partition, &events[i])
	}
}

// CountReplaced adds to a queue's metric. A replacement is no delivery, so it has no Event.
func (s *Store) CountReplaced(now time.Time, definition *topology.Queue, jobs int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := cmp.Or(s.keep(now, definition).totals, &s.unlabeled)
	t.replaced += jobs
}

// logBytes returns each log's share of the memory.
func (s *Store) logBytes() int64 {
	share := s.bytes / max(1, s.logs.Used())
	return min(max(share, minLogBytes), maxLogBytes)
}

// Expire forgets the queues that were deleted or have moved away, and divides the memory again.
func (s *Store) Expire(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isFull := s.logs.Used() >= s.logs.Limit()
	share := s.logBytes()
	for name, q := range s.queues {
		if q.hasExpired(now) {
			s.dropLogs(q)
			delete(s.queues, name)
			if q.totals != nil {
				s.labeled--
			}
		}
		for topic, l := range q.logs {
			l.resize(share)
			if isFull && now.Sub(l.usedAt) > Span {
				s.logs.Release(q.creator, 1)
				delete(q.logs, topic)
			}
		}
	}
}

func (q *queue) hasExpired(now time.Time) bool {
	if len(q.logs) == 0 {
		return now.Sub(q.keptAt) > time.Minute
	}
	return now.Sub(q.keptAt) > Span
}

// Query selects the history of some topics of a queue.
type Query struct {
	Queue   string      `json:"queue"`
	QueueID uuid.UUID   `json:"queueId"`
	Topics  []uuid.UUID `json:"topics"`
	// Endings is how many of the newest endings to return.
	Endings int `json:"endings,omitempty"`
}

// Report is the result of a Query at one broker.
type Report struct {
	CompleteSince time.Time `json:"completeSince"` // Minutes lack no event from then on
	Minutes       []Minute  `json:"minutes,omitempty"`
	Endings       []Ending  `json:"endings,omitempty"`
}

// Report runs a query.
func (s *Store) Report(query Query) Report {
	report := Report{CompleteSince: s.started}
	var sum Hour
	for i, topic := range query.Topics {
		// One topic at a time, because deliveries wait for the lock.
		s.withQueue(query.Queue, query.QueueID, func(q *queue) {
			report.CompleteSince = wait.Later(report.CompleteSince, q.missedAt)
			if l := q.logs[topic]; l != nil {
				sum.Add(l.hour[:])
				report.Endings = l.appendEndings(report.Endings, i, query.Endings)
			}
		})
		report.Endings = Newest(report.Endings, query.Endings)
	}
	report.Minutes = slices.DeleteFunc(sum[:], func(m Minute) bool { return m.Number == 0 })
	return report
}

// Complete adds to a job what is remembered of its last delivery.
func (s *Store) Complete(definition *topology.Queue, partition topology.LogID, job *topology.QueueEntry) {
	hasRun := job.Deliveries > 0 || job.State.IsFinished()
	if !hasRun {
		return
	}
	s.withQueue(definition.Name, definition.ID, func(q *queue) {
		if l := q.logs[partition.Topic]; l != nil {
			l.complete(partition.Partition, job)
		}
	})
}

// withQueue calls fn under the lock, if the queue has a history.
func (s *Store) withQueue(name string, id uuid.UUID, fn func(*queue)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.queues[name]; q != nil && q.id == id {
		fn(q)
	}
}
