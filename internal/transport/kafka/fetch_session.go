package kafka

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/fair"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A fetch session (KIP-227) remembers a consumer's partitions, so that requests and responses list
// only those that changed. Sessions are an optimization: a client that is refused one, or loses it,
// sends full requests. Nothing is evicted to make space, so no principal can end another's session.
const (
	fetchSessionIdle = 2 * time.Minute // as long as Kafka protects a session from eviction
	// fetchSessionWait is how long a request waits for the previous response of its session to be sent.
	fetchSessionWait = time.Second

	// The session epochs of full requests. Both close the session that they name.
	epochNewSession = 0
	epochNoSession  = -1
)

// fetchKey names a partition as a request does: by topic name, or from version 13 by topic ID.
type fetchKey struct {
	topic     string
	topicID   uuid.UUID
	partition int32
}

// fetchEntry is a requested partition, with the bounds that the client last received.
type fetchEntry struct {
	fetchKey
	offset                  topology.Offset
	leaderEpoch, maxBytes   int32
	logStart, highWatermark topology.Offset
}

// update stores the bounds of a result, and reports whether they or the outcome are news to the client.
func (e *fetchEntry) update(p *core.PartitionFetch) bool {
	changed := p.Err != nil || p.ReadFrom != nil || p.HighWatermark != e.highWatermark || p.LogStart != e.logStart
	if e.logStart, e.highWatermark = p.LogStart, p.HighWatermark; p.Err != nil {
		e.highWatermark = -1 // the end of the error is news too
	}
	return changed
}

func fetchesByID(version int16) bool { return version >= 13 }

// applyFetch updates entries with the partitions that req lists or forgets. A partition that is listed
// twice keeps its first position and its last values.
func applyFetch(entries []fetchEntry, req *kmsg.FetchRequest) []fetchEntry {
	listed := 0
	for _, t := range req.Topics {
		listed += len(t.Partitions)
	}
	if listed == 0 && len(req.ForgottenTopics) == 0 {
		return entries
	}
	entries = slices.Grow(entries, max(0, listed-len(entries)))
	index := make(map[fetchKey]int, max(listed, len(entries)))
	for i := range entries {
		index[entries[i].fetchKey] = i
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			key := fetchKey{t.Topic, t.TopicID, p.Partition}
			i, ok := index[key]
			if !ok {
				i, index[key] = len(entries), len(entries)
				entries = append(entries, fetchEntry{fetchKey: key, highWatermark: -1})
			}
			e := &entries[i]
			e.offset, e.leaderEpoch, e.maxBytes = topology.Offset(p.FetchOffset), p.CurrentLeaderEpoch, p.PartitionMaxBytes
		}
	}
	if isFullFetch(req) || len(req.ForgottenTopics) == 0 {
		return entries
	}
	for _, t := range req.ForgottenTopics {
		for _, p := range t.Partitions {
			delete(index, fetchKey{t.Topic, t.TopicID, p})
		}
	}
	return slices.Clone(slices.DeleteFunc(entries, func(e fetchEntry) bool { // the copy frees the capacity
		_, kept := index[e.fetchKey]
		return !kept
	}))
}

func isFullFetch(req *kmsg.FetchRequest) bool {
	return req.SessionEpoch == epochNewSession || req.SessionEpoch == epochNoSession
}

// fetchSession belongs to a principal, not to a connection.
type fetchSession struct {
	id        int32
	principal string
	byID      bool
	idle      *time.Timer
	closed    bool      // under fetchSessions.mu
	answered  time.Time // likewise; when the latest incremental response was ready to be sent

	// turn is full while a request uses the session, and guards the fields below. One request at a
	// time also lets the session's memory cover the handling of that request.
	turn    chan struct{}
	epoch   int32 // of the next request
	entries []fetchEntry
	memory  fair.Lease
}

// record notes the results of a fetch, which are parallel to s.entries, and returns those that are news
// to the client. Partitions with records move to the end, so that the others get their turn.
func (s *fetchSession) record(results []core.PartitionFetch) (changed []core.PartitionFetch) {
	var served []fetchEntry
	waiting := s.entries[:0]
	for i, e := range s.entries {
		p := &results[i]
		hasRecords := p.Err == nil && p.Size() > 0
		if e.update(p) || hasRecords {
			changed = append(changed, *p)
		}
		if hasRecords {
			served = append(served, e)
		} else {
			waiting = append(waiting, e)
		}
	}
	s.entries = append(waiting, served...)
	return changed
}

// fetchSessions holds the sessions of a listener within a pool.
type fetchSessions struct {
	pool *fair.Pool

	mu   sync.Mutex
	byID map[int32]*fetchSession
}

func newFetchSessions(pool *fair.Pool) *fetchSessions {
	return &fetchSessions{pool: pool, byID: map[int32]*fetchSession{}}
}

// charge resizes the memory of s, and reports whether its principal may hold that much.
func (ss *fetchSessions) charge(s *fetchSession) bool {
	size := int64(entryBytes)
	for i := range s.entries {
		size += entryBytes + int64(len(s.entries[i].topic))
	}
	if size > ss.pool.Limit() {
		ss.pool.CountRejection()
		return false
	}
	if s.memory.Grow(size) != nil {
		return false
	}
	s.memory.Resize(size)
	return true
}

// open starts a session after a full fetch. It returns the ID, or 0 if there is no space.
func (ss *fetchSessions) open(principal string, version int16, entries []fetchEntry, results []core.PartitionFetch) int32 {
	s := &fetchSession{
		principal: principal, byID: fetchesByID(version), turn: make(chan struct{}, 1),
		epoch: 1, entries: entries, memory: ss.pool.Lease(principal),
	}
	if !ss.charge(s) {
		return 0
	}
	for i := range entries {
		entries[i].update(&results[i])
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s.id == 0 || ss.byID[s.id] != nil {
		s.id = rand.Int32()
	}
	ss.byID[s.id] = s
	s.idle = time.AfterFunc(fetchSessionIdle, func() { ss.close(principal, s.id) })
	return s.id
}

func (ss *fetchSessions) find(principal string, id int32) *fetchSession {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if s := ss.byID[id]; s != nil && s.principal == principal {
		return s
	}
	return nil
}

// resume applies an incremental request to its session. Unless it fails, the caller must call finish.
func (ss *fetchSessions) resume(principal string, req *kmsg.FetchRequest) (*fetchSession, *kerr.Error) {
	s := ss.find(principal, req.SessionID)
	if s == nil {
		return nil, kerr.FetchSessionIDNotFound
	}
	select {
	case s.turn <- struct{}{}:
	case <-time.After(fetchSessionWait):
		return nil, kerr.InvalidFetchSessionEpoch
	}
	var err *kerr.Error
	switch {
	case ss.find(principal, s.id) != s:
		err = kerr.FetchSessionIDNotFound
	case req.SessionEpoch != s.epoch:
		err = kerr.InvalidFetchSessionEpoch
	case fetchesByID(req.Version) != s.byID:
		err = kerr.FetchSessionTopicIDError
	default:
		s.idle.Reset(fetchSessionIdle)
		s.epoch = s.epoch%math.MaxInt32 + 1
		if s.entries = applyFetch(s.entries, req); ss.charge(s) {
			return s, nil
		}
		ss.close(principal, s.id)
		err = kerr.FetchSessionIDNotFound
	}
	ss.finish(s)
	return nil, err
}

// markAnswered must be called before the response is sent; see overlaps.
func (ss *fetchSessions) markAnswered(s *fetchSession) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s.answered = time.Now()
}

// overlaps reports whether a request arrived before its client can have seen the session's previous
// response, from which it takes the next epoch.
func (ss *fetchSessions) overlaps(principal string, id int32, received time.Time) bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s := ss.byID[id]
	return s != nil && s.principal == principal && received.Before(s.answered)
}

// finish ends a request's use of s.
func (ss *fetchSessions) finish(s *fetchSession) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if s.closed {
		s.memory.Release()
	}
	<-s.turn
}

// close ends a session, if the principal has it. A request that uses it keeps its memory until finish.
func (ss *fetchSessions) close(principal string, id int32) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	s := ss.byID[id]
	if s == nil || s.principal != principal {
		return
	}
	delete(ss.byID, id)
	s.closed = true
	s.idle.Stop()
	select {
	case s.turn <- struct{}{}:
		s.memory.Release()
		<-s.turn
	default:
	}
}
