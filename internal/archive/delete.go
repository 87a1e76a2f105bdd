package archive

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
)

// deleteBatch is how many objects of a log one transfer deletes, so that its uploads continue.
const deleteBatch = 64

// clean is deleteGarbage, and keeps track of its failures.
func (a *Archiver) clean(ctx context.Context, l *ledLog) error {
	began := time.Now()
	err := a.deleteGarbage(ctx, l)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.deletions = outage{}
	} else {
		l.deletions.add(began, err)
	}
	return err
}

// deleteGarbage deletes objects that neither the log nor a retained backup needs (A7).
func (a *Archiver) deleteGarbage(ctx context.Context, l *ledLog) error {
	start, _ := a.bounds(l.id)
	l.mu.Lock()
	listing, needs := l.listing, State{Start: start, Base: l.base}
	l.cleanAt = time.Now().Add(a.cfg.CleanInterval)
	l.mu.Unlock()
	garbage := listing.deletable(needs)
	if len(garbage) == 0 {
		return nil
	}
	cut, err := a.sweeper.oldestCut(ctx, l.since)
	if err != nil {
		return err
	}
	garbage = slices.DeleteFunc(garbage, func(o Object) bool {
		return cut.Logs[l.id].needs(o) && !cut.isAfterLast(l.id, o)
	})
	if len(garbage) == 0 {
		return nil
	}
	if err := a.cfg.Logs.ConfirmStart(ctx, l.id, needs.Start); err != nil { // retention moves it on the leader first
		return err
	}
	for _, o := range garbage[:min(len(garbage), deleteBatch)] {
		if err := a.cfg.Store.Delete(ctx, o.Key(l.id)); err != nil {
			return err
		}
		start, local := a.bounds(l.id)
		l.mu.Lock()
		l.setListing(slices.DeleteFunc(slices.Clone(l.listing), func(other Object) bool { return other == o }), start, local)
		l.cleanAt = time.Time{} // there may be more
		l.mu.Unlock()
	}
	return nil
}

// A sweeper deletes the objects of deleted topics. A tombstone may expire long before the last backup
// of its topic does, so each broker first copies it to the store as a marker (A7).
type sweeper struct {
	cfg     *Config
	sweptAt time.Time // only step uses it

	mu     sync.Mutex
	marked map[uuid.UUID]bool // immutable

	loading chan struct{} // a lock that guards the cut
	cut     Cut
	cutAt   time.Time
}

// oldestCut caches the cut. An older one than necessary only keeps more. That is not true of Cut.Last,
// which must have been read since the given time, after which no cut can have had the caller's objects.
func (s *sweeper) oldestCut(ctx context.Context, since time.Time) (Cut, error) {
	s.loading <- struct{}{}
	defer func() { <-s.loading }()
	mayMissCuts := s.cut.Last != nil && s.cutAt.Before(since)
	if mayMissCuts || time.Since(s.cutAt) >= s.cfg.CleanInterval {
		cut, err := s.cfg.Cluster.OldestCut(ctx)
		if err != nil {
			return cut, fmt.Errorf("find the oldest backup: %w", err)
		}
		s.cut, s.cutAt = cut, time.Now()
	}
	return s.cut, nil
}

// Unmarked returns the deleted topics whose tombstones must stay, because the store has no marker yet.
func (a *Archiver) Unmarked() (topics []uuid.UUID) {
	if a.cfg.Store == nil {
		return nil
	}
	a.sweeper.mu.Lock()
	defer a.sweeper.mu.Unlock()
	for _, t := range a.cfg.Cluster.Deleted() {
		if !a.sweeper.marked[t.ID] {
			topics = append(topics, t.ID)
		}
	}
	return topics
}

func (s *sweeper) prefix() string { return "deleted/" + s.cfg.Cluster.ID().String() + "/" }

func (s *sweeper) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.mark(ctx); err != nil || !s.cfg.Cluster.Sweeps() || time.Since(s.sweptAt) < s.cfg.CleanInterval {
		return err
	}
	markers, err := s.cfg.Store.List(ctx, s.prefix())
	if err != nil {
		return err
	}
	for _, m := range markers {
		id, ms, _ := strings.Cut(strings.TrimPrefix(m.Key, s.prefix()), "_")
		topic, idErr := uuid.Parse(id)
		deleted, timeErr := strconv.ParseInt(ms, 10, 64)
		if idErr != nil || timeErr != nil {
			continue
		}
		if err := s.sweep(ctx, m.Key, topic, time.UnixMilli(deleted)); err != nil {
			return err
		}
	}
	s.sweptAt = time.Now()
	return nil
}

// mark stores a marker for each new tombstone.
func (s *sweeper) mark(ctx context.Context) (err error) {
	marked := map[uuid.UUID]bool{}
	for _, t := range s.cfg.Cluster.Deleted() {
		if marked[t.ID] = s.marked[t.ID]; !marked[t.ID] && err == nil {
			// A clock that was behind must not date the deletion before a cut that has the topic (A21).
			at := max(t.Updated.UnixMilli(), s.cfg.Cluster.NewestCut().UnixMilli())
			err = s.cfg.Store.Put(ctx, fmt.Sprintf("%s%s_%d", s.prefix(), t.ID, at), nil)
			marked[t.ID] = err == nil
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marked = marked
	return err
}

// sweep deletes a topic's objects and then its marker, once no backup has the topic and no upload can
// be in progress.
func (s *sweeper) sweep(ctx context.Context, marker string, topic uuid.UUID, deleted time.Time) error {
	if time.Since(deleted) < s.cfg.CleanInterval {
		return nil
	}
	cut, err := s.oldestCut(ctx, deleted)
	if err != nil || cut.needsTopic(topic, deleted) {
		return err
	}
	objects, err := s.cfg.Store.List(ctx, topicPrefix(topic))
	for i := 0; err == nil && i < len(objects); i++ {
		err = s.cfg.Store.Delete(ctx, objects[i].Key)
	}
	if err != nil {
		return err
	}
	return s.cfg.Store.Delete(ctx, marker)
}
