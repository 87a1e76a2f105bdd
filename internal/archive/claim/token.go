package claim

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/topology"
)

// recordKey has a prefix of its own: other packages scan and prune theirs.
var recordKey = []byte("store/claim")

// record is what a broker has written to its marker (docs/internals/formats.md, "Archive").
type record struct {
	Place string `json:"place"`
	// Token is saved before it is written, so the marker may still have Previous.
	Token    string `json:"token"`
	Previous string `json:"previous,omitempty"`
	// Settled is set once the marker was in a store that the cluster had accepted.
	Settled bool `json:"settled,omitempty"`
}

func (r record) has(token string) bool {
	return token != "" && (token == r.Token || token == r.Previous)
}

// load reads the record. A copied data directory starts without one, so that it cannot take the store
// from an original that is merely stopped.
func (s *Store) load() error {
	stored, err := s.cfg.DB.Get(recordKey)
	if err == nil && stored != nil {
		err = json.Unmarshal(stored, &s.record)
	}
	if err != nil {
		return fmt.Errorf("read the claim on the object store: %w", err)
	}
	if s.record.Place != s.cfg.Place {
		s.record = record{}
	}
	return nil
}

func (s *Store) current() record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

// save replaces the record. The caller holds rounds.
func (s *Store) save(r record) error {
	r.Place = s.cfg.Place
	encoded, _ := json.Marshal(r) // strings and a bool
	if err := s.cfg.DB.Update(true, func(put func(key, value []byte), _ func([]byte)) { put(recordKey, encoded) }); err != nil {
		return fmt.Errorf("save the claim on the object store: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.record = r
	return nil
}

func (s *Store) markerKey(broker topology.Ordinal) string {
	return fmt.Sprintf("owners/%s/%d", s.cfg.Cluster.ID(), broker)
}

// read returns the token in a broker's marker, or "" if the store has none.
func (s *Store) read(ctx context.Context, broker topology.Ordinal) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	token, err := s.Get(ctx, s.markerKey(broker), 0, objectstore.ToEnd)
	if errors.Is(err, objectstore.ErrNotFound) {
		return "", nil
	}
	return string(token), err
}

// write replaces this broker's marker, which has the given token. The caller holds rounds.
//
// A settled token that the store lacks is a vote against it, so a first marker settles only once it is
// stored. That takes no second upload, because some stores allow only one a second to a key.
func (s *Store) write(ctx context.Context, stored string, settled bool) error {
	r := s.current()
	switch {
	case stored != "" && stored == r.Token && !r.Settled:
		r.Settled = settled
		return s.save(r)
	case r.Token == "", r.Settled && !r.has(stored):
		r = record{Token: rand.Text()}
	case stored == r.Token:
		r.Token, r.Previous = rand.Text(), stored
	} // otherwise the last write may still arrive, so it is repeated
	r.Settled = settled && r.has(stored)
	if err := s.save(r); err != nil {
		return err
	}
	if err := s.Store.Put(ctx, s.markerKey(s.cfg.Self), []byte(r.Token)); err != nil || r.Settled == settled {
		return err
	}
	return s.write(ctx, r.Token, settled)
}
