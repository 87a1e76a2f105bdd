package statelog

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// send queues a record and an effect that calls fn, and returns the number of its completions.
func send(t *testing.T, s *Shard[stateless], fn func(context.Context) error) *atomic.Int32 {
	var done atomic.Int32
	err := s.With(t.Context(), func(m stateless) {
		m.log.Add("decision")
		m.log.Send(fn, func(time.Time) { done.Add(1) })
	})
	if err != nil {
		t.Fatal(err)
	}
	return &done
}

func TestK2EffectWaitsForItsRecordAndRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, attempts := &fakeLeader{failures: 2}, 0
		done := send(t, f.start(t), func(context.Context) error {
			if len(f.appends) <= f.failures {
				t.Error("the effect started before its record was written")
			}
			if attempts++; attempts < 3 {
				return topology.ErrUnavailable
			}
			return nil
		})
		time.Sleep(time.Minute)
		if done.Load() != 1 || attempts != 3 {
			t.Errorf("%d completions after %d attempts, want 1 after 3", done.Load(), attempts)
		}
	})
}

func TestEffectsAreBoundedAndEndWithTheirGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeLeader{}
		s := f.start(t)
		var running atomic.Int32
		block := func(ctx context.Context) error {
			running.Add(1)
			defer running.Add(-1)
			<-ctx.Done()
			return nil
		}
		done := send(t, s, block)
		synctest.Wait()
		for range maxAttempts {
			send(t, s, block)
		}
		if synctest.Wait(); running.Load() != maxAttempts {
			t.Errorf("%d effects are running, want %d", running.Load(), maxAttempts)
		}
		f.change(func() { f.generation++ })
		if running.Load() != 0 || done.Load() != 0 {
			t.Errorf("after the generation: %d effects are running and %d completed", running.Load(), done.Load())
		}
	})
}
