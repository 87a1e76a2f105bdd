package claim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	roundInterval = time.Minute
	// Rounds follow each other faster until the store is accepted and all live peers share it.
	minRetry, maxRetry = 200 * time.Millisecond, 5 * time.Second
	// logAfter is longer than the brokers of a cluster take to find each other.
	logAfter = 10 * time.Second
)

// ballot is what a broker says about the token that another has read from its marker.
type ballot struct {
	Matches bool `json:"matches,omitempty"`
	Settled bool `json:"settled,omitempty"` // the broker has a token that counts
}

func (s *Store) recognizeToken(_ context.Context, token string) (ballot, error) {
	if s.Store == nil {
		return ballot{}, errNoStore
	}
	r := s.current()
	return ballot{r.has(token), r.Settled}, nil
}

// Run does the rounds until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	backoff := wait.Backoff{Min: minRetry, Max: maxRetry}
	acceptedAt, loggedAt := time.Now(), time.Time{}
	var live []topology.Ordinal
	for s.Store != nil && wait.Sleep(ctx, minRetry) {
		s.mu.Lock()
		due := time.Now().After(s.roundAt)
		s.mu.Unlock()
		before := live
		if live = s.cfg.Cluster.Live(); s.cfg.Cluster.ID() == uuid.Nil || !due && len(live) <= len(before) {
			continue
		}
		err := s.round(ctx)
		s.mu.Lock()
		if err != nil && errors.Is(s.verdict, errUndecided) {
			s.verdict = fmt.Errorf("%w: %v", errUndecided, err)
		}
		if err != nil || s.verdict != nil || slices.ContainsFunc(live, func(o topology.Ordinal) bool { return s.sharing[o] != nil }) {
			s.roundAt = time.Now().Add(backoff.NextWithin())
		} else {
			backoff.Reset()
			s.roundAt = time.Now().Add(roundInterval)
		}
		verdict := s.verdict
		s.mu.Unlock()
		if verdict == nil {
			acceptedAt = time.Now()
		} else if (IsRejection(verdict) || time.Since(acceptedAt) > logAfter) && time.Since(loggedAt) > time.Minute {
			loggedAt = time.Now()
			s.cfg.Logger.Error().Err(cmp.Or(err, verdict)).Msg("object store is not accepted; nothing is uploaded, evicted or deleted")
		}
	}
	<-ctx.Done()
	return nil
}

// round updates the verdict. If a request fails, it leaves the verdict and returns the error: an
// outage says nothing about the store's identity.
func (s *Store) round(ctx context.Context) error {
	s.rounds <- struct{}{}
	defer func() { <-s.rounds }()
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	token, err := s.read(ctx, s.cfg.Self)
	if err != nil {
		return err
	}
	r := s.current()
	votes := s.poll(ctx, ballot{r.has(token), r.Settled})
	majority := topology.Majority(len(s.cfg.Cluster.Replicas()))
	var verdict error
	switch {
	case votes.responses < majority && r.Settled && !r.has(token):
		verdict = rejection(token)
	case votes.responses < majority:
		if s.Err() != nil { // otherwise an earlier majority stands
			verdict = notShared(votes.failure)
		}
	case votes.yes > votes.no:
	case votes.no > 0 && r.has(token): // its own marker is in a store that the others do not use
		verdict = ErrOtherStore
	case votes.no > 0 || token != "" && !r.has(token):
		verdict = rejection(token)
	default:
		if verdict, err = s.claim(ctx, token); verdict == nil && votes.sharing < majority {
			verdict = notShared(votes.failure)
		}
		token = cmp.Or(token, s.current().Token) // the claim has stored it
	}
	if held := r.has(token) && r.Settled; err == nil && verdict == nil && (!held || time.Since(s.renewedAt) >= roundInterval) {
		// A broker whose disk is full cannot renew its token, but must be able to evict.
		if err = s.write(ctx, token, true); err == nil || held {
			s.renewedAt, err = time.Now(), nil
		}
	}
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.setVerdict(verdict)
	}
	return err
}

// claim is step 3. A store that is in use may have no markers, so it must have the evicted
// records, if there are any.
func (s *Store) claim(ctx context.Context, token string) (verdict, err error) {
	if token != "" {
		return nil, nil
	}
	if prefix := s.cfg.Cluster.EvictedPrefix(); prefix != "" {
		if page, _, err := s.ListPage(ctx, prefix, ""); err != nil || len(page) == 0 {
			return ErrOtherStore, err
		}
	}
	return nil, s.write(ctx, token, false)
}

// votes counts the ballots of a round, including this broker's.
type votes struct {
	responses int
	yes, no   int   // settled tokens that the store has, and lacks
	sharing   int   // this broker, and the peers that have written to its store
	failure   error // why one of the others does not count as sharing
}

// poll is step 1.
func (s *Store) poll(ctx context.Context, own ballot) votes {
	v := votes{sharing: 1}
	count := func(b ballot) {
		if v.responses++; b.Settled && b.Matches {
			v.yes++
		} else if b.Settled {
			v.no++
		}
	}
	count(own)
	results := call.Each(s.cfg.Cluster.Live(), func(peer topology.Ordinal) (ballot, error) {
		token, err := s.read(ctx, peer)
		if err != nil {
			return ballot{}, err
		}
		return s.recognize.At(ctx, peer, token)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range results {
		if r.Err == nil {
			count(r.Value)
		} else if reason, asked := s.sharing[r.Broker]; asked && reason == nil && !errors.Is(r.Err, topology.ErrConflict) {
			continue // one failed request does not stop eviction for a minute
		}
		if r.Err == nil && !r.Value.Matches {
			r.Err = errors.New("this broker's store lacks its marker")
		}
		if s.sharing[r.Broker] = r.Err; r.Err == nil {
			v.sharing++
		} else {
			v.failure = fmt.Errorf("broker %d: %w", r.Broker, r.Err)
		}
	}
	return v
}

// Adopt makes the configured store the cluster's own, on an operator's word. Another copy of the
// cluster loses it. Adopt fails if the brokers that accept another store outvote this one.
func (s *Store) Adopt(ctx context.Context) error {
	if s.Store == nil {
		return errNoStore
	}
	if s.cfg.Cluster.ID() == uuid.Nil {
		return fmt.Errorf("%w: the cluster has not formed yet", topology.ErrConflict)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var err error
	if s.Confirm(ctx) != nil && s.Err() != nil {
		s.rounds <- struct{}{}
		err = s.write(ctx, "", true)
		s.renewedAt = time.Now()
		<-s.rounds
	}
	if err == nil {
		s.forget.AtEach(ctx, s.cfg.Cluster.Live(), call.None{}) // a peer that misses it votes in the round
		err = s.round(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w: %v", topology.ErrOutcomeUnknown, err)
	}
	if verdict := s.Err(); IsRejection(verdict) {
		return fmt.Errorf("%w: other brokers use another store; give all the same archive-url, and mount its volume", topology.ErrConflict)
	} else if verdict != nil {
		return fmt.Errorf("%w: %v", topology.ErrUnavailable, verdict)
	}
	s.cfg.Logger.Info().Msg("adopted the object store")
	return nil
}

// forgetToken makes a broker that rejects its store follow the others.
func (s *Store) forgetToken(ctx context.Context, none call.None) (call.None, error) {
	if s.Store == nil || s.Confirm(ctx) == nil || s.Err() == nil {
		return none, nil
	}
	s.rounds <- struct{}{}
	defer func() { <-s.rounds }()
	err := s.save(record{})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roundAt = time.Time{}
	return none, err
}
