//go:build cluster

package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// groupView is a group as GET /v1/groups/{group} shows it.
type groupView struct {
	Members []struct {
		ID         string
		Partitions int
	}
	Partitions []struct {
		Topic     string
		Partition int
		Committed *int64
		End       int64
		Lag       int64
		Owner     string
	}
}

// showGroup asks a broker for a group; an unknown one is empty.
func showGroup(t testing.TB, b *harness.Broker, group string) (v groupView) {
	t.Helper()
	var r harness.Response
	harness.Eventually(t, 20*time.Second, b.Host+" reaches a quorum", func() bool {
		var err error
		if r, err = b.Do("GET", harness.AdminPort, "/v1/groups/"+group, nil); err != nil {
			t.Fatal(err)
		}
		return r.Status != http.StatusServiceUnavailable
	})
	if r.Status == http.StatusNotFound {
		return v
	}
	if err := json.Unmarshal([]byte(r.Body), &v); err != nil || r.Status != http.StatusOK {
		t.Fatalf("group %s at %s: %d %s", group, b.Host, r.Status, r.Body)
	}
	return v
}

// owners says who owns each partition, "0:a 1:b …".
func (v groupView) owners() string {
	var list []string
	for _, p := range v.Partitions {
		list = append(list, fmt.Sprintf("%d:%s", p.Partition, p.Owner))
	}
	return strings.Join(list, " ")
}

// ids are the ids of the members, sorted.
func (v groupView) ids() string {
	var list []string
	for _, m := range v.Members {
		list = append(list, m.ID)
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

// agree waits until all brokers that run show the same members, and the same owner for each partition.
func agree(t testing.TB, c *harness.Cluster, group, ids string) {
	t.Helper()
	why := ""
	defer func() {
		if t.Failed() {
			t.Log(why)
		}
	}()
	harness.Eventually(t, 20*time.Second, "all brokers know the members "+ids, func() bool {
		first := ""
		for i, b := range c.Live() {
			v := showGroup(t, b, group)
			if why = fmt.Sprintf("broker %d: members %q, owners %s", i, v.ids(), v.owners()); v.ids() != ids {
				return false
			}
			if first == "" {
				first = v.owners()
			}
			if v.owners() != first {
				return false
			}
		}
		return true
	})
}

// TestMembersReachAll: registrations and goodbyes that a broker does not hear of, because it is down, hangs, or is cut off,
// reach it later, so that all brokers hand out the same partitions (docs/internals/groups.md).
func TestMembersReachAll(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Network: true})
	goodbye := func(b *harness.Broker, id string) {
		t.Helper()
		b.Must(t, http.StatusOK, "POST", harness.ConsumePort, "/v1/consumer/goodbye?consumerId="+id, "")
	}
	c.Broker(0).Register(t, "a", "g", topic)
	c.Broker(1).Register(t, "b", "g", topic)
	agree(t, c, "g", "a b")

	for name, away := range map[string]struct{ begin, end func() }{
		"hangs": {func() { c.Pause(2) }, func() { c.Resume(2) }},
		"is down": {func() { c.Kill(2) }, func() {
			c.Start(t, 2)
			c.WaitServing(t, 30*time.Second)
		}},
		"is cut off": {func() { c.Net.Isolate(t, 2, 0, 1) }, func() { c.Net.Heal(t) }},
	} {
		away.begin()
		began := time.Now()
		c.Broker(0).Register(t, "c", "g", topic)
		goodbye(c.Broker(1), "b")
		if took := time.Since(began); took > 8*time.Second {
			t.Errorf("while a broker %s, a registration and a goodbye took %s", name, took)
		}
		time.Sleep(500 * time.Millisecond) // the others are told again meanwhile
		away.end()
		agree(t, c, "g", "a c")
		c.Broker(2).Register(t, "b", "g", topic)
		goodbye(c.Broker(2), "c")
		agree(t, c, "g", "a b")
	}

	// A member that nobody hears of any more leaves everywhere; one that any broker hears of stays everywhere.
	for i := range 3 {
		if _, _, err := c.Broker(i).Poll("a", "ack=none"); err != nil {
			t.Errorf("a polls through broker %d: %v", i, err)
		}
	}
}

// TestIdleMembersLeave: a member that dies leaves after consumer-idle-timeout at all brokers, and only its partitions move.
func TestIdleMembersLeave(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_CONSUMER_IDLE_TIMEOUT": "4s"}})
	stop := make(chan struct{})
	done := make(chan struct{})
	go func() { // a and b poll, each through one broker; c dies
		defer close(done)
		for {
			select {
			case <-stop:
				return
			case <-time.After(300 * time.Millisecond):
				_, _, _ = c.Broker(0).Poll("a", "ack=none")
				_, _, _ = c.Broker(1).Poll("b", "ack=none")
			}
		}
	}()
	defer func() { close(stop); <-done }()
	for i, id := range []string{"a", "b", "c"} {
		c.Broker(i).Register(t, id, "g", topic)
	}
	agree(t, c, "g", "a b c")
	before := showGroup(t, c.Broker(0), "g")
	agree(t, c, "g", "a b")
	after := showGroup(t, c.Broker(0), "g")
	moved := 0
	for i, p := range before.Partitions {
		if p.Owner != "c" && after.Partitions[i].Owner != p.Owner {
			moved++
		}
	}
	if moved > 4 { // sticky: about twice the least possible, which is what c had
		t.Errorf("%d partitions of members that stayed have moved: %s, then %s", moved, before.owners(), after.owners())
	}
}

// TestSeekOnClusters: a group is moved through any broker, by offset, time, earliest and latest, all of it or one partition,
// also while a leader is gone; and is shown alike by all, where they hold replicas or not (docs/internals/groups.md).
func TestSeekOnClusters(t *testing.T) {
	for _, size := range []int{3, 6} {
		t.Run(fmt.Sprintf("brokers=%d", size), func(t *testing.T) {
			t.Parallel()
			c := start(t, harness.ClusterOptions{Size: size})
			for i := range 5 * partitions {
				c.Broker(i%size).MustProduce(t, topic, fmt.Sprintf("key-%d", i), "v")
			}
			cut := time.Now()
			time.Sleep(5 * time.Millisecond) // records behind it have a later timestamp
			for i := range 5 * partitions {
				c.Broker(i%size).MustProduce(t, topic, fmt.Sprintf("key-%d", i), "w")
			}
			ends := map[int]int64{}
			harness.Eventually(t, 20*time.Second, "the leaders show all records", func() bool {
				for i := range size {
					for p, l := range c.Broker(i).Topic(t, topic).Logs {
						ends[p] = max(ends[p], l.HighWatermark)
					}
				}
				total := int64(0)
				for _, end := range ends {
					total += end
				}
				return total == 10*partitions
			})
			for i := range size { // also those that hold no copy
				for p, l := range c.Broker(i).Topic(t, topic).Logs {
					if l.HighWatermark == 0 && ends[p] > 0 {
						t.Errorf("broker %d shows partition %d with the end %d, want %d", i, p, l.HighWatermark, ends[p])
					}
				}
			}
			scaled := func(num, den int64) map[int]int64 {
				at := map[int]int64{}
				for p, end := range ends {
					at[p] = end * num / den
				}
				return at
			}
			seek := func(through int, body string) {
				t.Helper()
				c.Broker(through).Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/groups/g/seek", body)
			}
			shown := func(want map[int]int64, when string) {
				t.Helper()
				for i, b := range c.Live() {
					v := showGroup(t, b, "g")
					got, lag, wantLag := map[int]int64{}, int64(0), int64(0)
					for _, p := range v.Partitions {
						if p.Committed != nil {
							got[p.Partition] = *p.Committed
						}
						lag += p.Lag
						wantLag += ends[p.Partition] - want[p.Partition]
					}
					if !maps.Equal(got, want) || lag != wantLag {
						t.Errorf("%s, broker %d shows %v and a lag of %d, want %v and %d", when, i, got, lag, want, wantLag)
					}
				}
			}
			all := func(what string) string { return fmt.Sprintf(`{"topic":%q,%s}`, topic, what) }
			seek(size-1, all(`"to":"latest"`))
			shown(scaled(1, 1), "after latest")
			seek(1, all(`"to":"earliest"`))
			shown(scaled(0, 1), "after earliest")
			seek(1, all(`"to":"latest"`)) // a seek to a past time moves no partition forward
			seek(0, all(fmt.Sprintf(`"to":"time","time":%q`, cut.Add(2*time.Millisecond).UTC().Format(time.RFC3339Nano))))
			shown(scaled(1, 2), "after a time")
			seek(size/2, all(`"to":"offset","offset":1`))
			one := map[int]int64{}
			for p, end := range ends {
				one[p] = min(1, end)
			}
			shown(one, "after an offset")
			for p, end := range ends {
				seek(p%size, all(fmt.Sprintf(`"to":"offset","offset":%d,"partition":%d`, end, p)))
			}
			shown(scaled(1, 1), "after each partition by itself")
			c.Broker(0).Must(t, http.StatusBadRequest, "POST", harness.AdminPort, "/v1/groups/g/seek", all(`"to":"offset","offset":100000,"partition":0`))

			// While a leader is gone the seek waits for the next one.
			c.Kill(0)
			seek(1, all(`"to":"earliest"`))
			shown(scaled(0, 1), "after a seek under a failover")
			c.Start(t, 0)
			c.WaitServing(t, 30*time.Second)
			shown(scaled(0, 1), "after the return")

			// A live member refuses it, wherever that registered, unless it is forced.
			c.Broker(0).Register(t, "m", "g", topic)
			r := c.Broker(size-1).Must(t, http.StatusConflict, "POST", harness.AdminPort, "/v1/groups/g/seek", all(`"to":"latest"`))
			if !strings.Contains(r.Body, "live member") || !strings.Contains(r.Body, "force") {
				t.Errorf("the refusal says %s", r.Body)
			}
			seek(size-1, all(`"to":"latest","force":true`))
			shown(scaled(1, 1), "after a forced seek")
			if records, _, err := c.Broker(1).Poll("m", "ack=none&wait=300ms"); err != nil || len(records) > 0 {
				t.Errorf("behind the end the member is given %d records, %v", len(records), err)
			}
		})
	}
}

// TestPositionsSurviveDisks: committed positions are there after the disks of two brokers were lost in turn, with a repair
// between, and all brokers were restarted (P7; docs/internals/groups.md).
func TestPositionsSurviveDisks(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{})
	for i := range 10 * partitions {
		c.Broker(i%3).MustProduce(t, topic, fmt.Sprintf("key-%d", i), "v")
	}
	c.WaitWhole(t, 30*time.Second)
	seek := func(what string) {
		t.Helper()
		c.Broker(1).Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/groups/g/seek", fmt.Sprintf(`{"topic":%q,%s}`, topic, what))
	}
	seek(`"to":"latest"`)
	want := map[int]int64{}
	for p, l := range c.Broker(0).Topic(t, topic).Logs {
		want[p] = l.HighWatermark / 2
		seek(fmt.Sprintf(`"to":"offset","offset":%d,"partition":%d`, want[p], p))
	}
	shown := func(when string) {
		t.Helper()
		for i, b := range c.Live() {
			harness.Eventually(t, 20*time.Second, fmt.Sprintf("broker %d shows the positions %s", i, when), func() bool {
				return maps.Equal(committed(b, "g"), want)
			})
		}
	}
	shown("at first")
	for _, victim := range []int{0, 2} {
		c.Kill(victim)
		shown(fmt.Sprintf("without broker %d", victim))
		c.Wipe(t, victim)
		c.Start(t, victim)
		c.WaitWhole(t, time.Minute)
		shown(fmt.Sprintf("after broker %d has lost its disk", victim))
	}
	c.Kill(0, 1, 2)
	c.StartAll(t)
	c.WaitServing(t, 30*time.Second)
	shown("after a restart of all")
	c.Kill(1) // what two new disks hold is enough
	shown("on the two new disks alone")
}
