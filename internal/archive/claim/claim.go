// Package claim decides whether an object store is the cluster's own (docs/internals/design.md,
// A19). Nothing may be written to another store, deleted from it, or evicted in its favor.
//
// A URL does not identify a store, because a volume may not be mounted. A cluster id does not
// identify a writer, because data directories can be copied. Each broker therefore keeps a random
// token both in its database and in the store, as its marker. Once a minute it does a round:
//
//  1. Read the markers of the live brokers, and ask each whether that is its token.
//  2. The store is the cluster's if it has more of their tokens than it lacks. A broker with a new
//     or copied data directory has no token, and follows the others.
//  3. If nobody has a token, claim the store. That counts once a majority has markers in it.
//  4. Replace the token. A snapshot of the disks, or of the store, thus soon fails step 2.
//
// In between, the broker reads its own marker before it relies on the store.
//
// One marker for the whole cluster was rejected: replacing it would need consensus, and it would not
// show which brokers share the store.
package claim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

var (
	// ErrOtherStore means that the store lacks the cluster's markers.
	ErrOtherStore = errors.New(`the object store is not the one that this cluster has been using; ` +
		`mount its volume or correct archive-url, or run "broker backups adopt" if the change is intended`)
	// ErrOtherOwner means that the store has markers of this cluster id that these brokers did not write last.
	ErrOtherOwner = errors.New(`the object store belongs to another copy of this cluster, or is an outdated copy itself; ` +
		`if no other copy runs and this one replaces it, run "broker backups adopt"`)

	errUndecided = errors.New("the brokers have not yet confirmed that the object store is theirs")
	errNoStore   = fmt.Errorf("%w: the broker has no archive-url", topology.ErrConflict)
)

const (
	// confirmedFor is how long a read of the marker permits writes. It saves a read for each of many.
	confirmedFor   = time.Second
	requestTimeout = 20 * time.Second
)

// Cluster is this broker's view of the others.
type Cluster interface {
	// ID returns the cluster id, or uuid.Nil while the cluster must not use a store.
	ID() uuid.UUID
	// Live returns the peers that are up, and Replicas the brokers that replicate any range.
	Live() []topology.Ordinal
	Replicas() []topology.Ordinal
	// EvictedPrefix returns a prefix of keys that hold evicted records, or "" if it knows of none.
	EvictedPrefix() string
}

// DB is the broker's local database.
type DB interface {
	Get(key []byte) ([]byte, error)
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// Config holds the dependencies of a Store.
type Config struct {
	Store   objectstore.Store // nil if the broker has none; it then only responds to peers
	Self    topology.Ordinal
	Cluster Cluster
	Calls   *call.Set
	DB      DB
	// Place identifies the data directory, and differs in a copy. See PlaceOf.
	Place string

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

// Store is an object store that rejects Put and Delete unless it is the cluster's own. Reads always
// pass, so that a copy of the cluster can serve its evicted records.
type Store struct {
	objectstore.Store
	cfg       Config
	recognize call.Call[string, ballot]
	forget    call.Call[call.None, call.None]

	rounds    chan struct{} // a lock that is held during a round, and guards renewedAt
	renewedAt time.Time

	mu          sync.Mutex // guards the rest
	record      record
	verdict     error // nil if the store is the cluster's
	epoch       int64
	confirmedAt time.Time
	sharing     map[topology.Ordinal]error // by peer; nil if it has been seen to use this store
	roundAt     time.Time                  // of the next
}

// New returns a Store, which accepts writes only while Run is running.
func New(cfg Config) (*Store, error) {
	s := &Store{Store: cfg.Store, cfg: cfg, rounds: make(chan struct{}, 1), verdict: errUndecided, sharing: map[topology.Ordinal]error{}}
	s.recognize = call.New(cfg.Calls, "archive/recognize", s.recognizeToken)
	s.forget = call.New(cfg.Calls, "archive/forget", s.forgetToken)
	if cfg.Store == nil {
		s.verdict = errNoStore
		return s, nil
	}
	metric.With(cfg.Registerer).Flag("skein_object_store_owned", "1 if the object store is known to be this cluster's own. Otherwise this broker neither writes, deletes nor evicts.", func() bool { return s.Err() == nil })
	return s, s.load()
}

// Err returns nil if the store was the cluster's own at the last check, and otherwise the reason.
func (s *Store) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.verdict
}

// Epoch grows whenever the store is accepted after it was rejected. What a caller has learned of the
// store's contents in an earlier epoch may be about another store.
func (s *Store) Epoch() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epoch
}

// Confirm reads this broker's marker, and returns nil if the store is the cluster's own.
func (s *Store) Confirm(ctx context.Context) error {
	if err := s.Err(); err != nil {
		return err
	}
	began := time.Now()
	token, err := s.read(ctx, s.cfg.Self)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.record.has(token) {
		s.confirmedAt = began
	} else if s.verdict == nil {
		s.setVerdict(rejection(token))
		s.roundAt = time.Time{} // the peers may vouch for the store
	}
	return s.verdict
}

// Shared returns nil if the store is the cluster's own, and a majority of the replicas uses it.
// Eviction removes all replicas of a record, so a store that only the leader reaches must not justify it.
func (s *Store) Shared(replicas []topology.Replica) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	missing := topology.Majority(len(replicas))
	for _, r := range replicas {
		if reason, asked := s.sharing[r.Ordinal]; r.Ordinal == s.cfg.Self || asked && reason == nil {
			missing--
		} else if asked {
			err = fmt.Errorf("broker %d: %w", r.Ordinal, reason)
		}
	}
	if s.verdict != nil || missing <= 0 {
		return s.verdict
	}
	return notShared(err)
}

func (s *Store) permit(ctx context.Context) error {
	s.mu.Lock()
	recent := s.verdict == nil && time.Since(s.confirmedAt) < confirmedFor
	s.mu.Unlock()
	if recent {
		return nil
	}
	return s.Confirm(ctx)
}

// Put implements objectstore.Store.
func (s *Store) Put(ctx context.Context, key string, data []byte) error {
	if err := s.permit(ctx); err != nil {
		return err
	}
	return s.Store.Put(ctx, key, data)
}

// Delete implements objectstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	if err := s.permit(ctx); err != nil {
		return err
	}
	return s.Store.Delete(ctx, key)
}

// setVerdict records the result of a check. The caller holds mu.
func (s *Store) setVerdict(verdict error) {
	if verdict == nil && s.verdict != nil {
		if !errors.Is(s.verdict, errUndecided) {
			s.epoch++
		}
		s.cfg.Logger.Info().Msg("object store belongs to this cluster")
	}
	s.verdict = verdict
}

// rejection explains a marker that does not have this broker's token.
func rejection(token string) error {
	if token == "" {
		return ErrOtherStore
	}
	return ErrOtherOwner
}

// IsRejection reports whether a verdict says that the store is not this cluster's.
func IsRejection(err error) bool { return err == ErrOtherStore || err == ErrOtherOwner }

func notShared(cause error) error {
	const text = "a majority of the brokers must use the same object store"
	if cause == nil {
		return errors.New(text + ", and too few are up")
	}
	return fmt.Errorf("%s; %v", text, cause)
}
