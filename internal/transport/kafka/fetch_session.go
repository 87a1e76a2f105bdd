package kafka

import (
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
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

func fetchesByID(version int16) bool { return version >= 13 }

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
	turn   chan struct{}
	epoch  int32 // of the next request
	list   *fetchList
	memory fair.Lease
}

// free releases the resources of a closed session. The caller has the turn.
func (s *fetchSession) free() {
	s.memory.Release()
	s.list.session.Close()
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

// charge resizes the memory of s, and reports whether its principal may hold that much. The last eighth
// of the limit is left to share sessions, whose consumers cannot do without.
func (ss *fetchSessions) charge(s *fetchSession) bool {
	size := int64((1+len(s.list.entries))*entryBytes + s.list.nameBytes)
	more := size - s.memory.Held()
	if more > 0 && ss.pool.Held(s.principal)+more > ss.pool.Limit()/8*7 {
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
func (ss *fetchSessions) open(principal string, version int16, list *fetchList) int32 {
	s := &fetchSession{
		principal: principal, byID: fetchesByID(version), turn: make(chan struct{}, 1),
		epoch: 1, list: list, memory: ss.pool.Lease(principal),
	}
	if !ss.charge(s) {
		return 0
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
		if s.list.apply(req); ss.charge(s) {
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
		s.free()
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
		s.free()
		<-s.turn
	default:
	}
}
