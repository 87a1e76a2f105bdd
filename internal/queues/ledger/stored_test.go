package ledger

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const storedDefinition = `{"number":1800000000000001,"queue":"q","definition":{"name":"q","id":"00000000-0000-0000-0000-000000000000",` +
	`"topics":null,"from":"earliest","lease":"30s","maxDeliveries":5,"maxLeased":2000,"retryDelay":"1s","retryDelayMax":"5m",` +
	`"deadLetterTopic":"dlq.q","ordering":"none","delays":true,"filter":[],"push":"","paused":false,"revision":1,"reset":1,"start":0},"next":0}`

// storedWorld loads a ledger in which records follow storedDefinition.
func storedWorld(t *testing.T, records ...string) *world {
	w := emptyWorld(t, 1<<20)
	w.log = [][]byte{[]byte(storedDefinition)}
	for _, r := range records {
		w.log = append(w.log, []byte(r))
	}
	w.load()
	return w
}

// The stored ledger has no outcomes, although job 0 has died and job 1 was acknowledged.
func TestQ12OnlyAckedJobsShowAcked(t *testing.T) {
	w := storedWorld(t,
		`{"number":1800000000000002,"queue":"q","next":3,"runs":[{"offset":0,"more":2,"state":2,"deliveries":1,"since":1800000000000,"due":1800000030001,"lease":1}]}`,
		`{"number":1800000000000003,"queue":"q","from":3,"next":3,"dead":1,"runs":[{"offset":0,"state":5,"deliveries":1,"since":1800000000000,"due":1800000000000,"lease":1}]}`,
		`{"number":1800000000000004,"queue":"q","from":3,"next":3,"dead":1,"runs":[{"offset":0}]}`,
		`{"number":1800000000000005,"queue":"q","from":3,"next":3,"acked":1,"dead":1,"runs":[{"offset":1}]}`,
	)
	w.produceMany(5, 0, 0)
	p := w.prepare(10, 10)
	w.q().Lease(&Grant{Reset: p.Reset, Gone: []topology.Offset{3}})
	w.settle(w.receive(4)[0], core.VerdictAck)
	w.failover()
	w.wantStates("settled settled leased settled acked")
}

func TestQ11StoredWaitingJobsAreParked(t *testing.T) {
	const n = 3000
	w := storedWorld(t,
		`{"number":1800000000000002,"queue":"q","next":1024,"runs":[{"offset":0,"more":1023,"state":3,"since":1800003600000,"due":1800003600000}]}`,
		`{"number":1800000000000003,"queue":"q","from":1024,"next":2048,"runs":[{"offset":1024,"more":1023,"state":3,"since":1800003600000,"due":1800003600000}]}`,
		`{"number":1800000000000004,"queue":"q","from":2048,"next":3000,"runs":[{"offset":2048,"more":951,"state":3,"since":1800003600000,"due":1800003600000}]}`,
	)
	w.produceMany(n, 0, time.Hour)
	w.check(len(w.q().entries.active) <= maxUnparked, "the waiting jobs were not parked")
	w.produce(0, 0)
	w.settle(w.receive(n)[0], core.VerdictAck)
	w.advance(time.Hour)
	w.check(len(w.settleAll(core.Settlement{})) == n, "not all delayed jobs arrived")
}

// The first records of two lanes have failed, and still head those lanes. One of them is parked.
func TestQ13LoadedRetriesLeaveTheirLanes(t *testing.T) {
	w := newWorld(t, `{"maxPerKey":4}`)
	for offset := range topology.Offset(4) {
		w.records = append(w.records, Seen{Offset: offset, Tenant: 9, Key: uint64(1 + offset%2)})
	}
	state, err := ParseState([]byte(`{"next":4,"runs":[{"offset":0,"state":3,"deliveries":1,"behind":1,"due":1800003600000,"key":1,"tenant":9}],` +
		`"parked":["AYD9zMSxNADNCgGA/czEsTQCAQEJ"]}`))
	w.must(err)
	w.must(w.m.Restore(w.q().Definition, state))
	w.survey(10, MaxPage)
	w.check(w.status().Backlog == 2, "the jobs behind the retries are not backlog")
	w.receive(2, 3)
}
