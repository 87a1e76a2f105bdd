//go:build integration

package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
)

var errDatabase = errors.New("the database is down")

func TestConsumeWithoutOptionsSkipsNothing(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 3, 5)
		var running atomic.Int32
		var healed atomic.Bool
		m := s.join(client.ConsumerConfig{}, func(_ context.Context, r *client.Record) error {
			if running.Add(1) > 1 {
				t.Error("two calls run at once")
			}
			defer running.Add(-1)
			time.Sleep(30 * time.Millisecond)
			switch {
			case healed.Load():
			case isAt(r, 0, 2):
				return errDatabase
			case isAt(r, 1, 2):
				panic("bug")
			}
			return nil
		})
		time.Sleep(10 * time.Second)
		s.wantHandled(2, 0, 1)
		s.wantCommitted(2, 0, 1)
		s.wantHandled(5, 2)
		s.wantCommitted(5, 2)

		healed.Store(true)
		time.Sleep(3 * time.Second)
		s.check(m.stop())
		s.wantHandled(5, 0, 1, 2)
		s.wantCommitted(5, 0, 1, 2)
	})
}

func TestLatestSkipsOnlyTheRecordsBeforeANewGroup(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 1, 5)
		var calls atomic.Int32
		m := s.join(client.ConsumerConfig{StartAt: client.Latest}, func(context.Context, *client.Record) error {
			calls.Add(1)
			return nil
		})
		time.Sleep(3 * time.Second)
		s.produce("t", 1, 2, []byte("new"))
		time.Sleep(3 * time.Second)
		s.check(m.stop())
		if calls.Load() != 2 {
			t.Errorf("got %d calls, want one for each of the 2 new records", calls.Load())
		}
		s.wantCommitted(7, 0)
	})
}

func TestConsumeRejectsInvalidOptions(t *testing.T) {
	c, err := client.New(client.Config{Servers: []string{"127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for field, cfg := range map[string]client.ConsumerConfig{
		"Concurrency":    {Concurrency: -1},
		"MaxAttempts":    {OnExhausted: client.ExhaustedSkip},
		"OnExhausted":    {MaxAttempts: 1, OnExhausted: 7},
		"HandlerTimeout": {HandlerTimeout: -1},
		"StopTimeout":    {StopTimeout: -1},
		"MaxBatchWait":   {MaxBatchWait: time.Second},
	} {
		cfg.Group = "g"
		cfg.Topics = []string{"t"}
		_, consumerErr := c.Consumer(cfg)
		for _, err := range []error{consumerErr, c.Consume(t.Context(), cfg, taking(0))} {
			if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), field) {
				t.Errorf("%s: %v", field, err)
			}
		}
	}
}

// The live records take more responses than a broker keeps apart.
func TestAFailingRecordHoldsUpOnlyItsPartition(t *testing.T) {
	integration.Simulation(t)
	for name, c := range map[string]struct {
		brokers int
		via     client.Via
	}{"one broker": {1, client.Direct}, "through": {3, client.Through}} {
		t.Run(name, func(t *testing.T) {
			withScene(t, c.brokers, func(s *scene) {
				s.connect(c.via)
				s.create("t", 6, 5)
				var healed atomic.Bool
				m := s.join(client.ConsumerConfig{Concurrency: 1}, func(_ context.Context, r *client.Record) error {
					if isAt(r, 0, 2) && !healed.Load() {
						return errDatabase
					}
					return nil
				})
				for range 60 {
					time.Sleep(120 * time.Millisecond)
					s.produce("t", 6, 1, []byte("live"))
				}
				time.Sleep(7 * time.Second)
				s.wantHandled(65, 1, 2, 3, 4, 5)
				s.wantCommitted(65, 1, 2, 3, 4, 5)
				s.wantHandled(2, 0)
				s.wantCommitted(2, 0)

				healed.Store(true)
				time.Sleep(3 * time.Second)
				s.check(m.stop())
				s.wantHandled(65, 0, 1, 2, 3, 4, 5)
				s.wantCommitted(65, 0)
				s.wantLog("failed to handle a record", "partition=0 offset=2 attempt=3", errDatabase.Error())
				s.wantLog("succeeded after failures", "partition=0 offset=2")
			})
		})
	}
}

func TestConcurrencyIsReachedAndNotExceeded(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 6, 0)
		var running, most atomic.Int32
		s.join(client.ConsumerConfig{Concurrency: 4}, func(context.Context, *client.Record) error {
			if now := running.Add(1); now > most.Load() {
				most.Store(now)
			}
			time.Sleep(400 * time.Millisecond)
			running.Add(-1)
			return nil
		})
		time.Sleep(time.Second)
		for range 3 {
			for p := range 6 { // each arrives in a response of its own
				s.broker.Add("t", p, client.Record{Value: []byte("v")})
				time.Sleep(30 * time.Millisecond)
			}
		}
		time.Sleep(2 * time.Second)
		s.wantHandled(3, 0, 1, 2, 3, 4, 5)
		if most.Load() != 4 {
			t.Errorf("up to %d calls ran at once, want 4", most.Load())
		}
	})
}

func TestHandlerDecidesTheOutcome(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 1, 7)
		var calls []string
		var began []time.Time
		m := s.join(client.ConsumerConfig{MaxAttempts: 3}, func(_ context.Context, r *client.Record) error {
			calls = append(calls, fmt.Sprintf("%d.%d", r.Offset, r.Failures))
			began = append(began, time.Now())
			switch {
			case r.Offset == 0 && len(calls) <= 4:
				return client.Postpone(time.Second)
			case r.Offset == 1 && r.Failures == 0:
				return client.RetryAfter(4*time.Second, errDatabase)
			case r.Offset == 2:
				return fmt.Errorf("%w: a test order", client.ErrSkip)
			case r.Offset == 3:
				return fmt.Errorf("%w: no SKU", client.ErrDeadLetter)
			case r.Offset == 4:
				return errDatabase
			case r.Offset == 5:
				panic("a bug")
			}
			return nil
		})
		time.Sleep(15 * time.Second)
		s.check(m.stop())

		const want = "0.0 0.0 0.0 0.0 0.0 1.0 1.1 2.0 3.0 4.0 4.1 4.2 5.0 5.1 5.2 6.0"
		if got := strings.Join(calls, " "); got != want {
			t.Fatalf("the calls were %s, want %s", got, want)
		}
		if postponed, retried := began[1].Sub(began[0]), began[6].Sub(began[5]); postponed != time.Second || retried != 4*time.Second {
			t.Errorf("the delays were %v and %v", postponed, retried)
		}
		s.wantCommitted(7, 0)
		s.wantLog("skipped a record", "offset=2", "a test order")
		s.wantLog("a handler panicked", "offset=5", "consume_test.go:")
		reasons := s.deadLetters("skein-dlq-reason")
		if len(reasons) != 3 {
			t.Fatalf("the dead letters have the reasons %q", reasons)
		}
		for _, want := range []string{"no SKU", errDatabase.Error(), "panic: a bug"} {
			if !strings.Contains(strings.Join(reasons, "\n"), want) {
				t.Errorf("no reason has %q: %q", want, reasons)
			}
		}
	})
}

// deadLetters returns a header of each dead letter of the group.
func (s *scene) deadLetters(header string) (values []string) {
	var topic struct{ Partitions int }
	s.broker.Do("GET /v1/topics/dlq.g", "", &topic)
	for p := range topic.Partitions {
		for _, letter := range s.broker.Stored("dlq.g", p) {
			value, _ := letter.Header(header)
			values = append(values, string(value))
		}
	}
	return values
}

func TestOnExhausted(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 1, 4)
		handler := func(_ context.Context, r *client.Record) error {
			if r.Offset == 2 {
				return errDatabase
			}
			return nil
		}
		stopping := s.join(client.ConsumerConfig{MaxAttempts: 2, OnExhausted: client.ExhaustedStop}, handler)
		<-stopping.done
		if !errors.Is(stopping.err, errDatabase) || !strings.Contains(stopping.err.Error(), "t/0@2") {
			t.Errorf("Consume returned %v", stopping.err)
		}
		s.wantCommitted(2, 0)

		skipping := s.join(client.ConsumerConfig{MaxAttempts: 2, OnExhausted: client.ExhaustedSkip}, handler)
		time.Sleep(2 * time.Second)
		s.check(skipping.stop())
		s.wantCommitted(4, 0)
		if got := s.offsets("t", 0); !slices.Equal(got, []int64{0, 1, 3}) {
			t.Errorf("handled %v", got)
		}
	})
}

func TestStopLetsCallsFinish(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 2, 3)
		handler := func(ctx context.Context, _ *client.Record) error {
			select {
			case <-time.After(5 * time.Second):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		m := s.join(client.ConsumerConfig{Concurrency: 2}, handler)
		time.Sleep(2 * time.Second)
		s.check(m.stop())
		s.wantHandled(1, 0, 1)
		s.wantCommitted(1, 0, 1)

		// An interrupted call is not the record's fault, so it is not skipped.
		m = s.join(client.ConsumerConfig{StopTimeout: time.Second, MaxAttempts: 1, OnExhausted: client.ExhaustedSkip}, handler)
		time.Sleep(2 * time.Second)
		if err := m.stop(); err != nil {
			t.Errorf("Consume returned %v", err)
		}
		s.wantCommitted(1, 0, 1)
	})
}

// The member has a hung call on each partition in turn, so that it is kept in some runs and moves in others.
func TestAHungCallHoldsUpOnlyItsPartitionThroughARebalance(t *testing.T) {
	integration.Simulation(t)
	for hung := range int32(4) {
		withScene(t, 1, func(s *scene) {
			s.create("t", 4, 60)
			released := make(chan struct{})
			var hungCalls atomic.Int32
			handler := func(_ context.Context, r *client.Record) error {
				if isAt(r, hung, 1) {
					hungCalls.Add(1)
					<-released
				}
				time.Sleep(100 * time.Millisecond)
				return nil
			}
			first := s.join(client.ConsumerConfig{ID: "a", Concurrency: 4}, handler)
			time.Sleep(2 * time.Second)
			second := s.join(client.ConsumerConfig{ID: "b", Concurrency: 4}, handler)
			for range 40 {
				time.Sleep(time.Second)
				s.produce("t", 4, 1, []byte("live"))
			}
			time.Sleep(time.Second)
			others := slices.Delete([]int{0, 1, 2, 3}, int(hung), int(hung)+1)
			s.wantHandled(100, others...)
			s.wantLog("a call is still running", fmt.Sprintf("partition=%d offset=1 elapsed=30s", hung))

			close(released)
			time.Sleep(13 * time.Second)
			s.check(errors.Join(first.stop(), second.stop()))
			s.wantHandled(100, int(hung))
			s.wantCommitted(100, 0, 1, 2, 3)
			if hungCalls.Load() != 1 {
				t.Errorf("the hung record had %d calls", hungCalls.Load())
			}
		})
	}
}

// The member loses a partition before it has finished or committed any of its records.
func TestLosingAFailingPartitionRepeatsNoOtherCall(t *testing.T) {
	for slow := range int32(2) {
		withScene(t, 1, func(s *scene) {
			s.create("t", 3, 1) // the last partition stays idle, so the member keeps polling
			earlier := s.join(client.ConsumerConfig{Concurrency: 1}, taking(0))
			time.Sleep(time.Second)
			s.check(earlier.stop())

			s.produce("t", 2, 1, []byte("v"))
			s.join(client.ConsumerConfig{ID: "a", Concurrency: 3}, func(_ context.Context, r *client.Record) error {
				if r.Partition != slow && r.Failures < 5 {
					return errDatabase
				}
				time.Sleep(5 * time.Second)
				return nil
			})
			time.Sleep(50 * time.Millisecond)
			s.join(client.ConsumerConfig{ID: "b", Concurrency: 1}, taking(0))
			time.Sleep(20 * time.Second)
			s.wantHandled(2, 0, 1)
			s.wantCommitted(2, 0, 1)
		})
	}
}

func TestHandlerTimeoutGivesUpTheCall(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 2, 3)
		released := make(chan struct{})
		defer close(released)
		cfg := client.ConsumerConfig{ID: "a", Concurrency: 2, HandlerTimeout: 3 * time.Second}
		s.join(cfg, func(_ context.Context, r *client.Record) error {
			if r.Offset == 1 && r.Failures == 0 {
				<-released
				return errDatabase
			}
			return nil
		})
		time.Sleep(time.Second)
		s.join(client.ConsumerConfig{ID: "b"}, taking(0))
		time.Sleep(7 * time.Second)
		s.wantHandled(1, 0, 1)

		time.Sleep(4 * time.Second) // one partition moves, and the other is retried
		s.wantHandled(3, 0, 1)
		s.wantLog("failed to handle a record", "offset=1", "the call timed out after 3s")
	})
}

func TestConsumeEndsWhenTooManyCallsHang(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 20, 1)
		released := make(chan struct{})
		defer close(released)
		var calls atomic.Int32
		m := s.join(client.ConsumerConfig{Concurrency: 20, HandlerTimeout: time.Second}, func(context.Context, *client.Record) error {
			calls.Add(1)
			<-released
			return nil
		})
		select {
		case <-m.done:
		case <-time.After(2 * time.Minute):
		}
		if err := m.stop(); err == nil || !strings.Contains(err.Error(), "100 handlers") || calls.Load() < 100 {
			t.Errorf("after %d calls, Consume returned %v", calls.Load(), err)
		}
	})
}

func TestSkippingAFailingRecordDisturbsNoOtherCall(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 2, 4)
		var slowCalls atomic.Int32
		m := s.join(client.ConsumerConfig{Concurrency: 2}, func(_ context.Context, r *client.Record) error {
			if isAt(r, 0, 1) {
				return client.RetryAfter(time.Hour, errDatabase)
			}
			if isAt(r, 1, 1) {
				slowCalls.Add(1)
				time.Sleep(12 * time.Second)
			}
			return nil
		})
		time.Sleep(3 * time.Second)
		s.broker.Do("POST /v1/groups/g/seek", `{"topic":"t","partition":0,"to":"offset","offset":2,"force":true}`, nil)
		time.Sleep(3 * time.Second)
		if got := s.offsets("t", 0); !slices.Equal(got, []int64{0, 2, 3}) {
			t.Errorf("handled %v", got)
		}
		time.Sleep(9 * time.Second)
		s.check(m.stop())
		s.wantHandled(4, 1)
		s.wantCommitted(4, 0, 1)
		if slowCalls.Load() != 1 {
			t.Errorf("the slow record had %d calls", slowCalls.Load())
		}
	})
}

func TestStopSucceedsAfterAHandledRecordWasRevoked(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 1, 1)
		m := s.join(client.ConsumerConfig{}, taking(5*time.Second))
		time.Sleep(time.Second)
		s.broker.Do("POST /v1/groups/g/skip", `{"topic":"t","partition":0,"offset":0}`, nil)
		time.Sleep(time.Minute)
		s.check(m.stop())
	})
}

func TestStartTimeAppliesOnlyToANewGroup(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 2, 3)
		time.Sleep(time.Second)
		cfg := client.ConsumerConfig{Topics: []string{"t", "later"}, StartTime: time.Now(), Concurrency: 1}
		s.produce("t", 2, 2, []byte("v"))
		first := s.join(cfg, taking(0))
		second := s.join(cfg, taking(0))
		time.Sleep(3 * time.Second)
		s.check(errors.Join(first.stop(), second.stop()))

		s.produce("t", 2, 1, []byte("v"))
		s.join(cfg, taking(0))
		time.Sleep(3 * time.Second)
		for p := range 2 {
			if got := s.offsets("t", p); !slices.Equal(got, []int64{3, 4, 5}) {
				t.Errorf("partition %d was handled as %v", p, got)
			}
		}
	})
}

func TestStartTimeSkipsNothingInAnAddedPartition(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 1, 1)
		m := s.join(client.ConsumerConfig{Concurrency: 1}, taking(0))
		time.Sleep(time.Second)
		s.check(m.stop())

		s.broker.Do("PATCH /v1/topics/t", `{"partitions":2}`, nil)
		s.broker.Add("t", 1, client.Record{Value: []byte("v")})
		time.Sleep(time.Second)
		s.join(client.ConsumerConfig{StartTime: time.Now()}, taking(0))
		time.Sleep(4 * time.Second)
		s.wantHandled(1, 0, 1)
	})
}
