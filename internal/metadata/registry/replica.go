package registry

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

const (
	feature     = "the schema registry"
	minLogBytes = 4 << 20
	// leaderTimeout bounds a read or a change, including its retries during an election.
	leaderTimeout  = 8 * time.Second
	refreshTimeout = 2 * time.Second
)

// replica is this broker's copy of the registry, and its connection to the leader.
type replica struct {
	driver *statelog.Driver[*subjects.Machine]
	shard  *statelog.Shard[*subjects.Machine]
	calls  *call.Set
	since  call.Call[string, subjects.Page]
	commit call.Call[subjects.Proposal, subjects.Verdict]

	syncing chan struct{} // a lock on copy that a context can interrupt
	copy    subjects.Copy
	syncs   atomic.Uint64        // counts the requests for a page
	latest  atomic.Pointer[view] // nil before the first sync
}

// view is a state of the registry that was current at some time after asOf.
type view struct {
	*subjects.State
	position string
	sync     uint64 // the request that returned its last page
	asOf     time.Time
}

func newReplica(cfg statelog.Config) *replica {
	r := &replica{calls: call.NewSet(cfg.Self, cfg.Cluster), syncing: make(chan struct{}, 1)}
	r.driver = statelog.New(cfg, statelog.Spec[*subjects.Machine]{
		Name: feature, Topic: topology.SchemasTopic,
		New: func(topology.Partition) *subjects.Machine { return subjects.NewMachine(minLogBytes) },

		KeepsHistory: true, // a snapshot makes every broker fetch the registry again
	})
	r.shard = r.driver.Shards()[0]
	r.since = call.New(r.calls, "registry/since", func(ctx context.Context, position string) (subjects.Page, error) {
		return statelog.Request(ctx, r.shard, time.Time{}, func(m *subjects.Machine, reply journal.Reply[subjects.Page]) { m.Since(position, reply) })
	})
	r.commit = call.New(r.calls, "registry/commit", func(ctx context.Context, p subjects.Proposal) (subjects.Verdict, error) {
		return statelog.Request(ctx, r.shard, time.Time{}, func(m *subjects.Machine, reply journal.Reply[subjects.Verdict]) { m.Commit(p, reply) })
	})
	return r
}

// current returns a view with every change that was committed before the call (G4). Concurrent
// callers share a request to the leader.
func (r *replica) current(ctx context.Context) (*view, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	arrived := r.syncs.Load()
	select {
	case r.syncing <- struct{}{}:
		defer func() { <-r.syncing }()
	case <-ctx.Done():
		return nil, unavailable(ctx.Err())
	}
	if v := r.latest.Load(); v != nil && v.sync > arrived {
		return v, nil
	}
	for {
		v := &view{sync: r.syncs.Add(1), asOf: time.Now()}
		page, err := r.since.AtLeader(ctx, call.Read, r.shard, r.copy.Position())
		if err != nil {
			return nil, unavailable(err)
		}
		if v.State = r.copy.Add(page); v.State != nil {
			v.position = r.copy.Position()
			r.latest.Store(v)
			return v, nil
		}
	}
}

// currentOrKnown is like current, but returns the previous view if found holds in it, and it is
// younger than maxAge or the leader does not respond quickly. It is for things that only a deletion
// can change, and lets clients decode records during an outage.
func (r *replica) currentOrKnown(ctx context.Context, maxAge time.Duration, found func(*subjects.State) bool) (*view, error) {
	old := r.latest.Load()
	if old == nil || !found(old.State) {
		return r.current(ctx)
	}
	if time.Since(old.asOf) >= maxAge {
		ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
		if v, err := r.current(ctx); err == nil {
			return v, nil
		}
	}
	return old, nil
}

func unavailable(cause error) error {
	return fmt.Errorf("%w: the leader of the schema registry did not respond: %v", topology.ErrUnavailable, cause)
}

// busy is topology.ErrBusy without its text, which is about memory.
type busy string

func (b busy) Error() string { return string(b) }
func (busy) Unwrap() error   { return topology.ErrBusy }

// change commits the result of plan, and calls it again whenever a conflicting change came first (G1).
func (r *replica) change(ctx context.Context, plan func(*subjects.State) (subjects.Change, error)) (err error) {
	pending := false // an attempt without a response may still be committed
	defer func() {
		if pending && err != nil && !errors.Is(err, topology.ErrOutcomeUnknown) {
			err = fmt.Errorf("%w: the leader of the schema registry did not confirm the change, and repeating it failed: %v", topology.ErrOutcomeUnknown, err)
		}
	}()
	for deadline := time.Now().Add(leaderTimeout); time.Now().Before(deadline); {
		v, err := r.current(ctx)
		if err != nil {
			return err
		}
		c, err := plan(v.State)
		if err != nil || c.IsZero() {
			return err
		}
		c.ID = rand.Text()
		committed, repeated, err := r.propose(ctx, subjects.Proposal{Base: v.position, Change: c, Reads: c.Reads})
		if committed || err != nil {
			return err
		}
		pending = pending || repeated && len(c.Reads) > 0
	}
	return busy("conflicting changes to the schema registry kept overtaking this one")
}

// propose repeats p until it has a verdict. Every error is topology.ErrOutcomeUnknown, because an
// earlier attempt may have been stored.
func (r *replica) propose(ctx context.Context, p subjects.Proposal) (committed, repeated bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	var verdict subjects.Verdict
	attempts := 0
	err := call.Retry(ctx, call.Idempotent, leaderTimeout, func(bool) error {
		attempts++
		leader, err := r.shard.Leader()
		if err == nil {
			verdict, err = r.commit.At(ctx, leader, p)
		}
		return err
	})
	if err == nil && attempts > 1 && verdict == subjects.Forgotten {
		err = errors.New("its log was compacted meanwhile")
	}
	if err != nil {
		return false, false, fmt.Errorf("%w: the leader of the schema registry did not confirm the change: %v", topology.ErrOutcomeUnknown, err)
	}
	return verdict == subjects.Committed, attempts > 1, nil
}
