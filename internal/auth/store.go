package auth

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"golang.org/x/sync/semaphore"
)

const (
	refreshInterval = time.Second
	retryInterval   = 50 * time.Millisecond
	readTimeout     = 2 * time.Second
	notifyTimeout   = time.Second
	leaderTimeout   = 5 * time.Second // how long a change is retried
	changeTimeout   = 15 * time.Second
)

var (
	errNotLoaded = fmt.Errorf("%w: this broker has not loaded the users and ACLs yet", topology.ErrUnavailable)
	errStale     = fmt.Errorf("%w: this broker cannot confirm that its users and ACLs are current", topology.ErrUnavailable)
)

// ErrReviewRequired means that only the superuser is served, by any broker, until an operator has
// approved the accounts. It matches topology.ErrUnavailable.
var ErrReviewRequired = fmt.Errorf("%w: recent changes to users and ACLs may be lost; admin must review them and run 'broker accounts approve'", topology.ErrUnavailable)

// store keeps this broker's copy of the document and sends changes to the leader.
type store struct {
	cfg *Config
	log documentLog

	calls       *call.Set
	readCall    call.Call[call.Raw, call.Raw]   // known digest -> the document, or nothing if unchanged
	swapCall    call.Call[call.Raw, call.None]  // old digest and new document
	refreshCall call.Call[call.None, call.None] // returns after the receiver has read from the leader

	refreshing *semaphore.Weighted // orders reads, so that the copy never goes back in time
	changing   *semaphore.Weighted
	copy       atomic.Pointer[confirmed]
}

// confirmed is a snapshot that was current at or after the given time.
type confirmed struct {
	*snapshot
	at time.Time
}

func newStore(cfg *Config) *store {
	s := &store{
		cfg: cfg, log: documentLog{cfg: cfg},
		refreshing: semaphore.NewWeighted(1), changing: semaphore.NewWeighted(1),
	}
	s.calls = call.NewSet(cfg.Self, cfg.Cluster)
	s.readCall = call.New(s.calls, "accounts/read", s.handleRead)
	s.swapCall = call.New(s.calls, "accounts/swap", s.handleSwap)
	s.refreshCall = call.New(s.calls, "accounts/refresh", s.handleRefresh)
	return s
}

// current returns this broker's copy if it may be used to grant access. It does not block.
func (s *store) current() (*snapshot, error) {
	c, err := s.latest()
	if err == nil && c.Unreviewed {
		return nil, ErrReviewRequired
	}
	return c, err
}

// latest is like current, but also returns a copy that awaits review.
func (s *store) latest() (*snapshot, error) {
	c := s.copy.Load()
	switch {
	case c == nil:
		return nil, errNotLoaded
	case time.Since(c.at) > s.cfg.MaxStaleness:
		return nil, errStale
	}
	return c.snapshot, nil
}

// run refreshes the copy until ctx ends.
func (s *store) run(ctx context.Context) {
	for reported := error(nil); ; {
		pause := refreshInterval
		c, err := s.refresh(ctx)
		if err != nil {
			pause = retryInterval
		} else if c.needsDecoySeed() { // the users were stored without one
			s.storeDecoySeed(ctx)
		}
		if _, state := s.current(); state != reported && state != errNotLoaded {
			switch reported = state; state {
			case errStale:
				s.cfg.Logger.Error().Err(err).Msg("users and ACLs are stale; rejecting requests")
			case ErrReviewRequired:
				s.cfg.Logger.Error().Msg("the latest account changes may be lost; serving only admin until 'broker accounts approve'")
			default:
				s.cfg.Logger.Info().Msg("users and ACLs are current again")
			}
		}
		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}

// storeDecoySeed makes one attempt. The next refresh shows whether another one is needed.
func (s *store) storeDecoySeed(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	_ = s.tryChange(ctx, func(*document) error { return nil })
}

// refresh reads the document from the leader. All errors match topology.ErrUnavailable.
func (s *store) refresh(ctx context.Context) (_ *snapshot, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w: read the users and ACLs: %v", topology.ErrUnavailable, err)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if err := s.refreshing.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.refreshing.Release(1)

	next := &confirmed{at: time.Now()}
	var known []byte
	if c := s.copy.Load(); c != nil {
		next.snapshot, known = c.snapshot, c.digest[:]
	}
	encoded, err := atLeader(ctx, s, s.readCall, known)
	if err != nil {
		return nil, err
	}
	if next.snapshot == nil || len(encoded) > 0 && !bytes.Equal(encoded, next.encoded) {
		if next.snapshot, err = newSnapshot(encoded, s.cfg.Optional); err != nil {
			return nil, err
		}
	}
	s.copy.Store(next)
	return next.snapshot, nil
}

// atLeader makes one attempt at the leader of the accounts log.
func atLeader[Resp any](ctx context.Context, s *store, c call.Call[call.Raw, Resp], body call.Raw) (zero Resp, _ error) {
	leader, err := s.cfg.Cluster.Leader(logToken)
	if err != nil {
		return zero, err
	}
	return c.At(ctx, leader, body)
}

// change commits edit, which may run more than once, and waits briefly for the live brokers.
func (s *store) change(ctx context.Context, edit func(*document) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	deadline := time.Now().Add(leaderTimeout)
	if s.changing.Acquire(ctx, 1) != nil {
		return errConcurrent
	}
	err := call.Retry(ctx, call.AtMostOnce, time.Until(deadline), func(bool) error { return s.tryChange(ctx, edit) })
	s.changing.Release(1)
	if err == nil {
		s.notify(ctx)
	}
	return err
}

// preview runs edit on a copy of the current document, and stores nothing.
func (s *store) preview(ctx context.Context, edit func(*document) error) error {
	current, err := s.refresh(ctx)
	if err != nil {
		return err
	}
	d := current.editable(s.cfg.deletionTime())
	return edit(&d)
}

func (s *store) tryChange(ctx context.Context, edit func(*document) error) error {
	old, err := s.refresh(ctx)
	if err != nil {
		return err
	}
	d := old.editable(s.cfg.deletionTime())
	if err := edit(&d); err != nil {
		return err
	}
	if d.needsDecoySeed() {
		d.DecoySeed = []byte(rand.Text())
	}
	d.recordRemovals(&old.document)
	d.recordRemovedACLs(&old.document)
	d.recordRemovedUsers(&old.document)
	encoded, err := json.Marshal(d)
	if err != nil || bytes.Equal(encoded, old.encoded) {
		return err
	}
	if len(encoded) > maxDocumentBytes {
		return fmt.Errorf("%w: users, tokens, ACLs and quotas would exceed their limit of %d MiB", topology.ErrConflict, maxDocumentBytes>>20)
	}
	_, err = atLeader(ctx, s, s.swapCall, append(old.digest[:], encoded...))
	return err
}

func (d *document) needsDecoySeed() bool {
	return d.DecoySeed == nil && len(d.Users) > 0 && !d.Unreviewed
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// notify makes all live brokers refresh now. Failures are left to their periodic refresh.
func (s *store) notify(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	s.refreshCall.AtEach(ctx, append(s.cfg.Cluster.Live(), s.cfg.Self), call.None{})
}

func (s *store) handleRead(_ context.Context, known call.Raw) (call.Raw, error) {
	h, err := s.log.read()
	if err != nil || bytes.Equal(known, h.digest[:]) {
		return nil, err
	}
	return h.document, nil
}

func (s *store) handleSwap(ctx context.Context, body call.Raw) (none call.None, _ error) {
	if !s.cfg.Enabled {
		return none, s.cfg.errDisabled()
	}
	if len(body) <= sha256.Size {
		return none, fmt.Errorf("%w accounts change: truncated", topology.ErrInvalid)
	}
	return none, s.log.swap(ctx, digest(body), body[sha256.Size:])
}

// handleRefresh retries briefly, so that a late lease renewal (P8) does not delay a revocation.
func (s *store) handleRefresh(ctx context.Context, none call.None) (call.None, error) {
	ctx, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	return none, call.Retry(ctx, call.Read, notifyTimeout, func(bool) error {
		_, err := s.refresh(ctx)
		return err
	})
}
