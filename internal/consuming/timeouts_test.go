package consuming

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

func TestTimeoutsCountOnlyWhenEnabled(t *testing.T) {
	for enabled, want := range map[bool][]string{false: {"0=0", "0=0", "0=0"}, true: {"0=0", "0=0x2", "1=1"}} {
		synctest.Test(t, func(t *testing.T) {
			yard := &graveyard{}
			w := newTestBroker(t, withGraveyard(yard), func(c *testConfig) { c.IdleTimeout = 2 * time.Second })
			w.produce(w.topics.Create("t", 1), 0, "0", "1")
			w.configureGroup("g", fmt.Sprintf(`{"maxDeliveries":2,"countTimeouts":%t}`, enabled))
			for _, record := range want {
				stop := w.run()
				synctest.Wait()
				w.register("c", "g", earliest, "t")
				got, _ := w.pollRecords("c", "none", "maxRecords=1")
				w.wantRecords(got, record)
				time.Sleep(4 * time.Second)
				stop()
				w.restart() // the count is durable
			}
			if (yard.count() == 1) != enabled {
				t.Errorf("countTimeouts=%t: %d dead letters", enabled, yard.count())
			}
		})
	}
}

func TestOrderlyReleaseIsNoTimeout(t *testing.T) {
	w := newTestBroker(t)
	w.produce(w.topics.Create("t", 1), 0, "0", "1")
	w.configureGroup("g", `{"countTimeouts":true}`)
	for range 2 {
		w.register("c", "g", earliest, "t")
		w.pollRecords("c", "none", "maxRecords=1")
		mustStatus(t, w.do(t.Context(), "POST", "/v1/consumer/goodbye?consumerId=c&commit=false", "", ""), 200)
	}
	w.register("c", "g", earliest, "t")
	w.pollRecords("c", "none", "maxRecords=1")
	got, id := w.pollRecords("c", "none", "maxRecords=1")
	w.wantRecords(got, "0=0")
	w.register("c", "g", earliest, "t") // as a heartbeat
	got, _ = w.pollRecords("c", id)
	w.wantRecords(got, "1=1")
}

func TestClosedConnectionCountsAsCrash(t *testing.T) {
	w := newTestBroker(t)
	w.produce(w.topics.Create("t", 1), 0, "0")
	w.configureGroup("g", `{"countTimeouts":true}`)
	for _, want := range []string{"0=0", "0=0x2", "0=0x3"} {
		ctx, closed := w.conn()
		mustStatus(t, w.do(ctx, "POST", "/v1/consumer/register", "", `{"id":"c","group":"g","topics":["t"],"onNewGroup":1}`), 200)
		w.wantRecords(w.records(w.do(ctx, "POST", "/v1/consumer/poll", codec.RecordsType, "")), want)
		closed()
	}
}

// The consumer fails whenever it holds a poison record, losing everything that it holds. With
// maxDeliveries 1, a single misattributed failure would dead-letter an innocent record.
func TestOnlyPoisonRecordsAreDeadLettered(t *testing.T) {
	integration.Simulation(t)
	for seed := range uint64(16) {
		direct, restarts := seed&1 != 0, seed&2 != 0
		t.Run(fmt.Sprintf("seed=%d,direct=%t,restarts=%t", seed, direct, restarts), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 0))
				yard := &graveyard{}
				r := newTestCluster(t, withGraveyard(yard), func(c *testConfig) { c.IdleTimeout, c.MaxRetries = 4*time.Second, 10 })
				defer r.run()()
				topic, w := r.topics.Create("t", 6), r.brokers[0]
				pending, poisons := map[string]bool{}, 0
				for p := range topology.Partition(6) {
					values := make([]string, []int{1, 2, 70}[rng.IntN(3)])
					for i := range values {
						values[i] = strconv.Itoa(1000*int(p) + i)
						pending[values[i]] = true
					}
					if i := rng.IntN(len(values)); p == 3 || rng.IntN(3) == 0 {
						delete(pending, values[i])
						values[i] = "poison"
						poisons++
					}
					w.produce(topic, p, values...)
				}
				w.configureGroup("g", `{"maxDeliveries":1,"countTimeouts":true}`)
				w.register("c", "g", earliest, "t")
				acks := [3]string{"none", "none", "none"}
				for round := 0; len(pending) > 0 || yard.count() < poisons; round++ {
					if round == 1000 {
						t.Fatalf("%d records pending, %d of %d dead letters", len(pending), yard.count(), poisons)
					}
					var held []string
					poll := func(broker int, ack *string, query ...string) {
						got, id := r.brokers[broker].pollRecords("c", *ack, query...)
						if held, *ack = append(held, got...), id; len(got) == 0 {
							*ack = "none"
						}
					}
					if direct {
						for _, i := range rng.Perm(3) {
							poll(i, &acks[i], "local=true", "wait=100ms")
						}
					} else {
						poll(rng.IntN(3), &acks[0], "wait=10s")
					}
					if strings.Contains(strings.Join(held, " "), "poison") {
						if !restarts {
							time.Sleep(20 * time.Second)
						}
						w.register("c", "g", earliest, "t")
						acks = [3]string{"none", "none", "none"}
						continue
					}
					for _, record := range held {
						_, value, _ := strings.Cut(record, "=")
						delete(pending, strings.TrimSuffix(value, "x2"))
					}
				}
				for _, letter := range yard.letters[:yard.count()] {
					if string(letter.Value) != "poison" || letterHeader(letter, deadletter.HeaderReason) != members.TimeoutReason {
						t.Errorf("dead letter %q: %s", letter.Value, letterHeader(letter, deadletter.HeaderReason))
					}
				}
			})
		})
	}
}

func TestStreamDisconnectCountsAsCrash(t *testing.T) {
	for broker := range 2 { // the leader, and a broker that proxies
		for _, away := range []time.Duration{time.Second, 10 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				yard := &graveyard{}
				r := newTestCluster(t, withGraveyard(yard), func(c *testConfig) { c.RejoinGrace = 5 * time.Second })
				defer r.run()()
				w := r.brokers[broker]
				w.produce(r.topics.Create("t", 1), 0, "0", "1")
				w.configureGroup("g", `{"maxDeliveries":1,"countTimeouts":true}`)
				for _, want := range [][]string{{"0@0=0", "0@1=1"}, {"0@0=0"}, {"0@1=1"}} {
					time.Sleep(away)
					stream, disconnect := w.pipeStream(explicitStream, "")
					stream.want(want...)
					if extra := stream.arrived(); len(extra) > 0 {
						t.Errorf("broker %d, away %v: unexpected events %v", broker, away, extra)
					}
					disconnect()
				}
				if yard.count() != 1 {
					t.Errorf("broker %d, away %v: %d dead letters", broker, away, yard.count())
				}
			})
		}
	}
}
