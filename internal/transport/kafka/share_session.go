package kafka

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
)

// shareCloseTimeout limits the release of the leases of a closed connection. They expire anyway.
const shareCloseTimeout = 5 * time.Second

type shareKey struct{ principal, group, member string }

type sharePartition struct {
	topicID uuid.UUID
	index   topology.Partition
}

// shareSession holds the partitions and leases of one member of a share group at this broker. Its first
// request has the epoch epochNewSession, and its last epochNoSession. It also ends with the connection
// that last used it. A member that starts a session again keeps its leases, as in Kafka.
type shareSession struct {
	shareKey
	holder core.LeaseHolder
	conn   *session // under shareSessions.mu; nil once the session has ended

	turn  chan struct{} // full while a request uses the session; guards the fields below
	epoch int32         // of the next request
	// partitions is true for those to fetch. The others were forgotten, but may still have leases.
	partitions map[sharePartition]bool
	lease      time.Duration // the queue's, as of the latest fetch
	memory     fair.Lease
}

// shareSessions holds the share sessions of a listener within Pools.FetchSessions.
type shareSessions struct {
	cfg *Config

	mu    sync.Mutex
	byKey map[shareKey]*shareSession
}

// enter returns the session for a request, and advances its epoch. The caller must then call leave.
func (ss *shareSessions) enter(c *call, group, member *string, epoch int32) (*shareSession, error) {
	key := shareKey{c.caller.Principal, emptyIfNull(group), emptyIfNull(member)}
	if err := ss.check(c, key); err != nil {
		return nil, err
	}
	ss.mu.Lock()
	s := ss.byKey[key]
	if s == nil && epoch == epochNewSession {
		s = &shareSession{
			shareKey: key, holder: core.LeaseHolder{ID: rand.Uint64() | 1, Session: true}, turn: make(chan struct{}, 1),
			partitions: map[sharePartition]bool{}, memory: ss.cfg.Pools.FetchSessions.Lease(key.principal),
			lease: time.Duration(topology.DefaultQueueSettings("", true).Lease),
		}
		s.holder.Worker = topology.WorkerName(emptyIfNull(member))
		ss.byKey[key] = s
		ss.bind(s, c.session)
	}
	ss.mu.Unlock()
	if s == nil {
		return nil, kerr.ShareSessionNotFound
	}
	select {
	case s.turn <- struct{}{}:
	case <-time.After(fetchSessionWait): // a request on an abandoned connection is still waiting for records
		return nil, kerr.InvalidShareSessionEpoch
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	switch {
	case s.conn == nil:
		s.leave()
		return nil, kerr.ShareSessionNotFound
	case epoch == epochNewSession:
		for p := range s.partitions {
			s.partitions[p] = false
		}
	case epoch != s.epoch && epoch != epochNoSession:
		s.leave()
		return nil, kerr.InvalidShareSessionEpoch
	}
	s.epoch = epoch%math.MaxInt32 + 1
	ss.bind(s, c.session)
	return s, nil
}

func (s *shareSession) leave() { <-s.turn }

// check rejects a request before it can take memory for a session.
func (ss *shareSessions) check(c *call, key shareKey) error {
	if err := topology.CheckKafkaGroupID(key.group); err != nil {
		return err
	}
	if g := ss.cfg.Guard; g != nil {
		if err := g.Authorizer.Authorize(c.caller, core.OpRead, core.ResourceGroup, key.group); err != nil {
			return groupConfigError(err)
		}
	}
	return topology.CheckName("member id", key.member)
}

// bind moves s to a connection, or to none. It needs ss.mu.
func (ss *shareSessions) bind(s *shareSession, conn *session) {
	if s.conn != nil {
		delete(s.conn.shares, s)
	}
	if s.conn = conn; conn == nil {
		delete(ss.byKey, s.shareKey)
	} else if conn.shares == nil {
		conn.shares = map[*shareSession]bool{s: true}
	} else {
		conn.shares[s] = true
	}
}

// charge resizes the memory of s, or ends it if its principal may not hold that much.
func (ss *shareSessions) charge(ctx context.Context, c core.Caller, s *shareSession) error {
	size := int64((2+len(s.partitions))*entryBytes + len(s.group) + len(s.member))
	if size > ss.cfg.Pools.FetchSessions.Limit() || s.memory.Grow(size) != nil {
		ss.end(ctx, c, s)
		return withCode(kerr.ShareSessionLimitReached, fmt.Errorf("no memory for a share session with %d partitions; see memory-budget", len(s.partitions)))
	}
	return nil
}

// end expires the leases of a session whose turn the caller has, and forgets it.
func (ss *shareSessions) end(ctx context.Context, c core.Caller, s *shareSession) {
	var partitions []core.PartitionSettlement
	for p := range s.partitions {
		partitions = append(partitions, core.PartitionSettlement{TopicID: p.topicID, Partition: p.index, Close: true})
	}
	if s.memory.Held() > 0 { // otherwise it has never fetched
		ss.cfg.Core.QueueLeases.SettleOffsets(ctx, c, s.group, s.holder, partitions)
	}
	s.memory.Release()
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.bind(s, nil)
}

// disconnect ends the sessions of a connection whose requests have all finished.
func (ss *shareSessions) disconnect(ctx context.Context, conn *session) {
	ss.mu.Lock()
	sessions := slices.Collect(maps.Keys(conn.shares))
	ss.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, shareCloseTimeout)
	defer cancel()
	for _, s := range sessions {
		s.turn <- struct{}{} // only a request on another connection can hold it, and that has a deadline
		ss.mu.Lock()
		own := s.conn == conn
		ss.mu.Unlock()
		if own {
			ss.end(ctx, conn.caller, s)
		}
		s.leave()
	}
}
