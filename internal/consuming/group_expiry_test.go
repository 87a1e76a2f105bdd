package consuming

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func aMinute() (time.Duration, bool) { return time.Minute, true }

func expireAfterAMinute(c *testConfig) { c.GroupRetention, c.IdleTimeout = aMinute, time.Hour }

// visit joins and leaves a group on topic t.
func (w *testBroker) visit(group string) {
	w.t.Helper()
	w.register(group, group, earliest, "t")
	mustStatus(w.t, w.do(w.t.Context(), "POST", "/v1/consumer/goodbye?consumerId="+group, "", ""), 200)
}

// wantGroupsAfter advances time and checks which groups have committed offsets.
func (w *testBroker) wantGroupsAfter(d time.Duration, want ...string) {
	w.t.Helper()
	time.Sleep(d)
	stored, err := w.s.Admin.ListOffsets(w.t.Context(), "")
	var got []string
	for _, p := range stored {
		got = append(got, p.Group)
	}
	if got = slices.Compact(got); err != nil || !slices.Equal(got, want) {
		w.t.Fatalf("groups %v, want %v (error: %v)", got, want, err)
	}
}

func TestIdleGroupsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, expireAfterAMinute)
		defer r.run()()
		r.topics.Create("t", 1)
		w := r.brokers[0]
		w.configureGroup("idle", `{"maxDeliveries":9}`)
		for _, group := range []string{"idle", "cron", "remote"} {
			w.visit(group)
		}
		ctx, closed := w.conn() // only broker 2, which leads none of the topic, knows this member
		mustStatus(t, r.brokers[2].do(ctx, "POST", "/v1/consumer/register", "", `{"id":"c","group":"remote","topics":["t"]}`), 200)
		w.wantGroupsAfter(59*time.Second, "cron", "idle", "remote")
		w.visit("cron")
		r.lead(0, 1)
		w.wantGroupsAfter(59*time.Second, "cron", "remote")
		closed()
		w.wantGroupsAfter(59*time.Second, "remote")
		w.wantGroupsAfter(20 * time.Second)
		for _, b := range r.brokers {
			if set, _ := b.s.settings.Get("idle"); set != topology.DefaultGroupSettings("idle") {
				t.Errorf("broker %d kept the settings %+v", b.self, set)
			}
			if reading, _ := b.kv.Get([]byte(activityPrefix + "idle")); reading != nil {
				t.Errorf("broker %d kept the group's activity", b.self)
			}
		}
	})
}

func TestGroupExpiryNeedsEveryBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, expireAfterAMinute)
		defer r.run()()
		r.topics.Create("t", 1)
		w := r.brokers[0]
		w.visit("g")
		r.set(func() { r.down[2] = true })
		w.wantGroupsAfter(3*time.Minute, "g")
		r.set(func() { r.down[2] = false })
		w.wantGroupsAfter(50*time.Second, "g")
		r.set(func() {
			r.fault = func(to topology.Ordinal, name string) error {
				if to == 2 && name == callExpire {
					return errors.New("unknown call")
				}
				return nil
			}
		})
		w.wantGroupsAfter(time.Minute, "g")
		r.set(func() { r.fault = nil })
		w.wantGroupsAfter(10 * time.Second)
	})
}

func TestIdleTimeSurvivesRestartAndExcludesDowntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t, expireAfterAMinute)
		w.topics.Create("t", 1)
		stop := w.run()
		w.visit("idle")
		w.register("c", "active", earliest, "t")
		time.Sleep(50 * time.Second)
		stop()
		time.Sleep(24 * time.Hour)
		w.cfg.IdleTimeout = 5 * time.Second
		w.restart()
		stop = w.run()
		w.wantGroupsAfter(9*time.Second, "active", "idle")
		w.wantGroupsAfter(20*time.Second, "active")
		stop()
		w.cfg.GroupRetention = nil
		w.restart()
		defer w.run()()
		w.wantGroupsAfter(5*time.Minute, "active")
	})
}

func TestExpiryFollowsTheRetentionInEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var period atomic.Int64
		var confirmed atomic.Bool
		w := newTestBroker(t, withGraveyard(&graveyard{}), func(c *testConfig) {
			c.GroupRetention = func() (time.Duration, bool) { return time.Duration(period.Load()), confirmed.Load() }
		})
		defer w.run()()
		w.nackValues(`{"maxDeliveries":1}`, "1")
		w.wantGroupsAfter(5*time.Minute, "g")
		period.Store(int64(time.Minute))
		w.wantGroupsAfter(5*time.Minute, "g")
		confirmed.Store(true)
		w.wantGroupsAfter(20 * time.Second)
	})
}

func TestUnwrittenDeadLetterDelaysExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &graveyard{fail: topology.ErrUnavailable}
		w := newTestBroker(t, withGraveyard(yard), func(c *testConfig) { c.GroupRetention = aMinute })
		defer w.run()()
		w.nackValues(`{"maxDeliveries":1}`, "1")
		w.wantGroupsAfter(5*time.Minute, "g")
		yard.set(func() { yard.fail = nil })
		if w.wantGroupsAfter(20 * time.Second); yard.count() != 1 {
			t.Errorf("%d dead letters", yard.count())
		}
	})
}
