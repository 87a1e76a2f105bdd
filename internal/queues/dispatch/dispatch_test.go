package dispatch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

// All times in these tests are those of a synctest bubble, and do not depend on the machine.

// 48 workers get ten jobs a second. The calls include the acks, the expired waits and the renewal of watches.
func TestQ14JobCostsFewCallsInAnyCluster(t *testing.T) {
	for _, size := range []int{1, 3, 12, 24} {
		synctest.Test(t, func(t *testing.T) {
			const jobs = 600
			c := newCluster(t, size)
			done := make(chan Source, jobs)
			for i := range 48 {
				c.brokers[i%size].work(done, "jobs")
			}
			time.Sleep(time.Second)
			c.takeCalls()
			rng := rand.New(rand.NewPCG(1, 2))
			for range jobs {
				if took := c.deliver(rng.IntN(size), "jobs", done); took >= offerTime {
					t.Fatalf("%d brokers: a job took %v", size, took)
				}
				time.Sleep(100 * time.Millisecond)
			}
			calls, total := c.takeCalls()
			t.Logf("%d brokers: %.1f calls per job: %v", size, float64(total)/jobs, calls)
			if total > 5*jobs {
				t.Error("want at most 5")
			}
		})
	}
}

// Every broker has two workers, and 100 jobs arrive each second.
func TestJobsStayAtTheirLeaderUnlessOtherWorkersHaveNone(t *testing.T) {
	const jobs = 600
	countRemote := func(leaders int) (remote int) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			done := make(chan Source, jobs)
			for i := range 6 {
				c.brokers[i%3].work(done, "jobs")
			}
			time.Sleep(time.Second)
			c.takeCalls()
			for i := range jobs {
				c.deliver(i%leaders, "jobs", done)
				time.Sleep(10 * time.Millisecond)
			}
			calls, _ := c.takeCalls()
			remote = calls["queues/offer"]
		})
		return remote
	}
	if remote := countRemote(3); remote > jobs/10 {
		t.Errorf("with jobs at every broker, %d of %d went to another; want at most a tenth", remote, jobs)
	}
	if remote := countRemote(1); remote < jobs*6/10 {
		t.Errorf("with jobs at one broker, %d of %d went to the others; want two thirds", remote, jobs)
	}
}

func TestBrokerWithOwnJobsGetsThoseThatOthersLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		done := make(chan Source, 1)
		c.brokers[1].work(done, "jobs")
		for _, leader := range []int{1, 0, 0} {
			time.Sleep(10 * time.Millisecond)
			if took := c.deliver(leader, "jobs", done); took >= offerTime {
				t.Fatalf("without other workers, a job took %v", took)
			}
		}
		for range 5 { // they never ask for the job that wakes them
			go c.brokers[0].Wait(c.ctx, Waiter{Jobs: 1}, []Source{{Key{Topic: "jobs"}, 0}}, time.Now().Add(time.Hour), nil)
		}
		time.Sleep(10 * time.Millisecond)
		if took := c.deliver(0, "jobs", done); took >= 2*offerTime {
			t.Errorf("behind stuck workers, a job took %v", took)
		}
	})
}

func TestEmptyReceiveProbesAllLeadersAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 24)
		began := time.Now()
		got, err := c.brokers[0].receive(Request{}, "jobs")
		if took := time.Since(began); got != nil || err != nil || took > 4*hop {
			t.Errorf("got %v, %v after %v; want nothing after two round trips", got, err, took)
		}
		if calls, total := c.takeCalls(); total != 23 {
			t.Errorf("calls: %v", calls)
		}
	})
}

func TestReceiveThatDoesNotWaitReliesOnNoWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		_, _ = c.brokers[0].receive(Request{Wait: time.Second}, "jobs")
		c.locked(func() { c.brokers[2].ready["jobs"]++ }) // its offer is still to come
		if got, err := c.brokers[0].receive(Request{}, "jobs"); got == nil {
			t.Errorf("got no job: %v", err)
		}
	})
}

func TestBurstWakesAWorkerForEachJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers = 48
		c := newCluster(t, 12)
		done := make(chan *Source, workers)
		for i := range workers {
			go func() {
				got, _ := c.brokers[i%12].receive(Request{Wait: time.Minute}, "jobs")
				done <- got
			}()
		}
		time.Sleep(time.Second)
		began := time.Now()
		c.brokers[5].produce("jobs", workers)
		for range workers {
			if <-done == nil {
				t.Fatal("a worker got no job")
			}
		}
		if took := time.Since(began); took >= offerTime {
			t.Errorf("the jobs took %v", took)
		}
	})
}

func TestQ14LostOfferDelaysAJobBriefly(t *testing.T) {
	faults := map[string]func(*broker){
		"hung broker": func(b *broker) {
			_, _ = b.receive(Request{Wait: time.Second}, "jobs")
			b.c.locked(func() { b.hung = true })
		},
		"worker left": func(b *broker) { _, _ = b.receive(Request{Wait: time.Second}, "jobs") },
		"woken worker never asks": func(b *broker) {
			go b.Wait(b.c.ctx, Waiter{Jobs: 1}, []Source{{Key{Topic: "jobs"}, 2}}, time.Now().Add(time.Hour), nil)
		},
	}
	for name, fault := range faults {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			fault(c.brokers[0]) // it is first in turn
			time.Sleep(time.Second)
			done := make(chan Source, 1)
			go func() {
				woken, _ := c.brokers[1].Wait(c.ctx, Waiter{Jobs: 1}, []Source{{Key{Topic: "jobs"}, 2}}, time.Now().Add(time.Hour), nil)
				woken.Done(true)
				done <- woken.Source
			}()
			time.Sleep(time.Second)
			if took := c.deliver(2, "jobs", done); took > offerTime+4*hop {
				t.Errorf("%s: the job took %v", name, took)
			}
		})
	}
}

func TestLeaderRepeatsAFailedOffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		done := make(chan Source, 1)
		c.brokers[0].work(done, "jobs")
		time.Sleep(time.Second)
		c.locked(func() { c.brokers[0].hung = true })
		time.AfterFunc(time.Second, func() { c.locked(func() { c.brokers[0].hung = false }) })
		if took := c.deliver(1, "jobs", done); took > watchTime/4 {
			t.Errorf("the job took %v", took)
		}
	})
}

func TestChangeOfLeadershipRenewsWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		done := make(chan Source, 1)
		c.brokers[0].work(done, "jobs")
		time.Sleep(time.Second)
		synctest.Wait()
		restarted := c.brokers[1].watches
		list := restarted.byKey[Key{Topic: "jobs"}]
		restarted.edit(list, func() { list.watches = nil })
		c.locked(func() {
			close(c.changed)
			c.changed = make(chan struct{})
		})
		if took := c.deliver(1, "jobs", done); took >= offerTime {
			t.Errorf("the job took %v", took)
		}
	})
}

func TestQ14SlowLeaderDelaysOnlyItsOwnJobs(t *testing.T) {
	faults := map[string]func(*broker){
		"slow disk": func(b *broker) { b.commit = 4 * time.Second },
		"hung":      func(b *broker) { b.hung = true },
	}
	for name, fault := range faults {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 4)
			fault(c.brokers[3])
			c.brokers[3].produce("jobs", 10)
			done := make(chan Source, 100)
			c.brokers[0].work(done, "jobs")
			for i := range 100 {
				if took := c.deliver(i%3, "jobs", done); took > Patience+offerTime {
					t.Fatalf("%s: job %d took %v", name, i, took)
				}
				time.Sleep(170 * time.Millisecond)
			}
		})
	}
}

func TestSlowLeadersStillDeliver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for _, b := range c.brokers {
			b.commit = 4 * time.Second
			b.produce("jobs", 1)
		}
		for range c.brokers {
			if got, err := c.brokers[0].receive(Request{}, "jobs"); got == nil {
				t.Fatalf("got no job: %v", err)
			}
			time.Sleep(5 * time.Second) // for the release of the others
		}
	})
}

func TestEquallySlowLeadersLeaseNoSurplus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const receives = 20
		c := newCluster(t, 3)
		for _, b := range c.brokers {
			b.commit = 2 * Patience
			b.produce("jobs", 100)
		}
		receiveAll := func() {
			for range receives {
				got, err := c.brokers[0].receive(Request{}, "jobs")
				if got == nil {
					t.Fatalf("got no job: %v", err)
				}
			}
		}
		receiveAll() // the broker learns the pace
		c.surplus.Store(0)
		receiveAll()
		if surplus := c.surplus.Load(); surplus > 0 {
			t.Errorf("%d receives leased %d surplus jobs", receives, surplus)
		}
	})
}

func TestSilentLeaderIsNotTakenForEmpty(t *testing.T) {
	for _, wait := range []time.Duration{0, 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			c.brokers[2].hung = true
			if _, err := c.brokers[0].receive(Request{Wait: wait}, "jobs"); !errors.Is(err, topology.ErrUnavailable) {
				t.Errorf("wait %v: got %v", wait, err)
			}
		})
	}
}

func TestFailureAtALeaderReachesWaitingReceivers(t *testing.T) {
	for _, failure := range []error{topology.ErrUnknownGroup, topology.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			time.AfterFunc(time.Second, func() {
				c.locked(func() {
					c.brokers[2].failure = failure
					c.brokers[2].mark()
				})
			})
			if _, err := c.brokers[0].receive(Request{Wait: 5 * time.Second}, "jobs"); !errors.Is(err, failure) {
				t.Errorf("got %v, want %v", err, failure)
			}
		})
	}
}

func TestQ14HighJobIsNotOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		for _, leader := range c.brokers {
			time.AfterFunc(time.Second, func() {
				c.locked(func() { leader.ready["high"]++ }) // its offer is still to come
				c.brokers[0].produce("low", 1)
			})
			for _, want := range []string{"high", "low"} {
				got, err := c.brokers[0].receive(Request{Wait: time.Minute}, "high", "low")
				if got == nil || got.Topic != want {
					t.Fatalf("leader %d: got %v, %v; want a job of %s", leader.self, got, err, want)
				}
			}
		}
	})
}

func TestOvertakenTopicIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		b, slow := c.brokers[0], c.brokers[1]
		receive := func(want string, skipped ...string) {
			t.Helper()
			got, err := b.receive(Request{}, "high", "low")
			if got == nil || got.Topic != want || !slices.Equal(b.skipped, skipped) {
				t.Fatalf("got %v, %v, and passed over %q; want a job of %s, and %q", got, err, b.skipped, want, skipped)
			}
		}
		b.produce("low", 3)
		receive("low")

		c.locked(func() { slow.commit = 4 * Patience })
		slow.produce("high", 1)
		receive("low", "high")
		synctest.Wait() // the call became overdue at the instant at which the receive gave up on it
		receive("low", "high")

		b.produce("high", 1)
		receive("high")
		time.Sleep(4 * Patience)
	})
}

func TestWaitsBeyondTheirSharePoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, excess = 20, 10
		c := newCluster(t, 2)
		pool := fair.NewPool("queue_waits", limit)
		c.brokers[1].watches.pool = pool
		done := make(chan Source, limit+excess+1)
		startWait := func(principal, topic string) {
			c.start(func(ctx context.Context) {
				woken, _ := c.brokers[0].Wait(ctx, Waiter{Principal: principal, Jobs: 1}, []Source{{Key{Topic: topic}, 1}}, time.Now().Add(time.Hour), nil)
				woken.Done(true)
				done <- woken.Source
			})
			time.Sleep(4 * hop)
		}
		for i := range limit + excess {
			startWait("greedy", fmt.Sprint(i))
		}
		startWait("modest", "other")
		if used := pool.Used(); used != limit+1 {
			t.Errorf("the pool has %d in use", used)
		}
		if took := c.deliver(1, "other", done); took >= offerTime {
			t.Errorf("the other principal's job took %v", took)
		}
		if took := c.deliver(1, fmt.Sprint(limit), done); took > pollInterval+4*hop {
			t.Errorf("a job beyond the share took %v", took)
		}
	})
}

func TestNothingOutlastsTheLastWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		_, _ = c.brokers[0].receive(Request{Wait: time.Second}, "high", "low")
		time.Sleep(2 * watchTime)
		c.running.Wait()
		synctest.Wait()
		for _, b := range c.brokers {
			if len(b.lines.bySource) > 0 || len(b.watches.byKey) > 0 || b.watches.pool.Used() > 0 {
				t.Errorf("broker %d has %d lines and %d watch lists", b.self, len(b.lines.bySource), len(b.watches.byKey))
			}
		}
	})
}
