package scrub

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// fakeStore has three logs of 100 steps each.
type fakeStore struct {
	steps  int
	broken bool // the second log
}

var logs = []topology.LogID{{Topic: uuid.UUID{1}, Partition: -1}, {Topic: uuid.UUID{1}, Partition: 4}, {Topic: uuid.UUID{2}}}

func (*fakeStore) Logs() []topology.LogID           { return slices.Clone(logs) }
func (*fakeStore) Info(topology.LogID) data.LogInfo { return data.LogInfo{HighWatermark: 100} }

func (f *fakeStore) Scrub(log topology.LogID, from topology.Offset, maxBytes int) (data.ScrubResult, error) {
	if f.broken && log == logs[1] {
		return data.ScrubResult{}, errors.New("unreadable")
	}
	f.steps++
	return data.ScrubResult{Next: from + 1, Bytes: maxBytes}, nil
}

// runFor runs a new Scrubber at one step a second, and returns the age of its last complete pass.
func runFor(t *testing.T, store Store, kv KV, d time.Duration) (age float64) {
	s, err := New(Config{Store: store, KV: kv, Rate: stepBytes, Interval: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), startDelay+d)
	defer cancel()
	if err := s.Run(ctx); err != nil {
		t.Fatal(err)
	}
	return s.secondsSince(&s.progress.Complete)
}

func TestPassKeepsItsRateAndResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, kv := new(fakeStore), memfs.NewKV(memfs.New(1, 1<<20))
		if age := runFor(t, store, kv, 149500*time.Millisecond); store.steps != 150 || !math.IsInf(age, 1) {
			t.Errorf("half a pass took %d steps, and the age is %v", store.steps, age)
		}
		// The age counts from the start of the pass, before the restart.
		if age := runFor(t, store, kv, 1000*time.Second); store.steps != 300 || age != 149.5+60+1000 {
			t.Errorf("the pass took %d steps, and the age is %v", store.steps, age)
		}
		// A restart does not bring the next pass forward.
		if age := runFor(t, store, kv, time.Hour); store.steps != 600 || age != 149.5+60+1000+60 {
			t.Errorf("two passes took %d steps, and the age is %v", store.steps, age)
		}
	})
}

func TestFailedPassIsNotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, kv := &fakeStore{broken: true}, memfs.NewKV(memfs.New(1, 1<<20))
		runFor(t, store, kv, 150500*time.Millisecond)
		store.broken = false
		if age := runFor(t, store, kv, 1000*time.Second); store.steps != 200 || !math.IsInf(age, 1) {
			t.Errorf("the pass took %d steps, and the age is %v", store.steps, age)
		}
	})
}

func TestPassFromTheFutureIsForgotten(t *testing.T) {
	kv := memfs.NewKV(memfs.New(1, 1<<20))
	synctest.Test(t, func(t *testing.T) { runFor(t, new(fakeStore), kv, time.Hour/2) })
	synctest.Test(t, func(t *testing.T) { // the clock starts over
		if age := runFor(t, new(fakeStore), kv, time.Second); !math.IsInf(age, 1) {
			t.Errorf("the age is %v", age)
		}
	})
}
