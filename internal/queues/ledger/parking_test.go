package ledger

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// smallWorld has room for about 1,300 entries that are not parked.
func smallWorld(t *testing.T, settings string) *world {
	w := emptyWorld(t, 1<<20)
	w.load()
	w.define(1, 1, settings)
	return w
}

func (w *world) produceMany(n int, key uint64, delay time.Duration) {
	for range n {
		w.produce(key, delay)
	}
}

// settleAll settles every job that is ready, and returns their deliveries.
func (w *world) settleAll(s core.Settlement) (all []delivery) {
	for {
		list := w.lease(w.prepare(500, MaxPage), false)
		if len(list) == 0 {
			return all
		}
		var refs []Ref
		for _, d := range list {
			refs = append(refs, d.Ref)
		}
		w.check(len(w.q().Settle(refs, s)) == 0, "a lease was lost")
		w.write()
		all = append(all, list...)
	}
}

func TestQ11WaitingJobsBlockNoOther(t *testing.T) {
	const n = 20_000
	w := smallWorld(t, "")
	w.produceMany(n, 0, time.Hour)
	w.produceMany(n, 0, 0)
	retries := w.settleAll(core.Settlement{Verdict: core.VerdictNack, Delay: new(2 * time.Hour), Reason: strings.Repeat("é", 500)})
	w.check(len(retries) == n && w.pool.Used() < w.pool.Limit()/4, "waiting jobs block others, or their reasons fill the memory")
	w.define(2, 1, `{"maxDeliveries":9}`)
	w.failover()
	w.check(w.q().MaxDeliveries == 9 && w.status().Delayed == 2*n && w.status().Retrying == n, "the replay differs")
	stale := delivery{Ref: Ref{Offset: retries[n/2].Offset, Lease: 1 << 60}}
	w.check(!w.settle(stale, core.VerdictAck) && w.settle(retries[n/2], core.VerdictAck), "receipts of a parked job")

	w.advance(time.Hour - time.Millisecond)
	w.receive()
	w.woken = false
	w.advance(time.Millisecond)
	w.check(w.woken && w.status().Backlog == n && len(w.q().entries.active) <= maxUnparked, "due jobs are not announced, or not kept packed")
	w.check(len(w.settleAll(core.Settlement{})) == n, "not all delayed jobs arrived")
	w.advance(2 * time.Hour)
	w.check(len(w.settleAll(core.Settlement{})) == n-1, "not all retries arrived")
	w.check(w.pool.Used()+w.parked.ByCreator.Used() == 0, "memory was not released")
}

func TestQ11FullPoolStopsOnlyQueuesThatGrow(t *testing.T) {
	const n = 10_000 // with their keys, over a third of the pool
	w := smallWorld(t, `{"ordering":"key"}`)
	schedule := func(count int) {
		for range count {
			w.produce(uint64(len(w.records)+1), time.Hour)
		}
	}
	deliversNewJobs := func() bool {
		w.produceMany(100, 0, 0)
		return len(w.settleAll(core.Settlement{})) == 100
	}
	schedule(n)
	w.check(deliversNewJobs(), "the queue is stopped within its share")

	other := &Definition{Queue: topology.Queue{Name: "other"}}
	var filled share
	for w.parked.room(other, filled) > 0 {
		w.parked.resize(other, &filled, filled.held+1024)
	}
	w.check(!w.parked.mayGrow(w.q().Definition), "the other queue has left this one room to grow")
	w.check(deliversNewJobs(), "another queue's waiting jobs have stopped this one")
	w.failover()
	w.check(deliversNewJobs(), "a failover has stopped the queue")

	schedule(n)
	w.check(!deliversNewJobs() && w.status().Limit == LimitMemory, "the queue grows beyond its share")
}

func TestParkedJobsAreRestored(t *testing.T) {
	w := smallWorld(t, `{"ordering":"key"}`)
	for i := range 6000 {
		w.produce(uint64(i%3000), time.Duration(6000-i)*time.Second)
	}
	w.receive()
	exported, lowest := w.q().Export()
	encoded, _ := json.Marshal(exported)
	state, err := ParseState(encoded)
	w.check(err == nil && lowest == 0 && len(state.Parked) > 0, fmt.Sprint("the export is invalid: ", err))

	restored := smallWorld(t, `{"ordering":"key"}`)
	restored.records = w.records
	w.check(restored.m.Restore(restored.q().Definition, state) == nil, "the restore failed")
	restored.failover()
	w.check(slices.Equal(restored.q().Entries("", 100), w.q().Entries("", 6000)[:100]), "the oldest entries differ")
	restored.advance(2 * time.Hour)
	w.check(len(restored.settleAll(core.Settlement{})) == 6000, "not all jobs arrived")
}

func TestStateWithManySeekingKeysIsValid(t *testing.T) {
	const keys = 2*topology.MaxQueueEntries + 2*maxUnparked
	w := newWorld(t, `{"ordering":"key"}`)
	for i := range 2 * keys {
		w.produce(uint64(i/2+1), time.Hour)
	}
	w.receive()
	w.skipTo(2*keys - 1)
	exported, _ := w.q().Export()
	encoded, _ := json.Marshal(exported)
	if _, err := ParseState(encoded); err != nil || len(exported.Runs) <= 2*topology.MaxQueueEntries {
		t.Errorf("a state with %d runs: %v", len(exported.Runs), err)
	}
}

func TestParkedSetAgainstAMap(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var set parkedSet
	want := map[topology.Offset]item{}
	for step := range 600 {
		var added, taken []item
		at := topology.Offset(r.IntN(3000))
		for range r.IntN(60) {
			offset := at + topology.Offset(r.IntN(200))
			if _, exists := want[offset]; !exists {
				want[offset] = item{offset, fields{State: waiting, Due: r.Int64N(1000), Key: uint64(offset + 1)}}
				added = append(added, want[offset])
			}
		}
		set.add(added)
		switch {
		case step%3 == 0:
			taken = set.take(at, at+1, at+150)
		case step%3 == 1:
			taken = set.takeBelow(at, r.IntN(50))
		case len(want) > 0:
			taken = set.takeDue(fresh, r.Int64N(1000), 100)
		}
		for _, it := range taken {
			if want[it.offset] != it {
				t.Fatalf("step %d took %+v, want %+v", step, it, want[it.offset])
			}
			delete(want, it.offset)
		}
	}
	loaded, err := loadParked(set.stored())
	if err != nil || loaded.nextDue() != set.nextDue() || !maps.Equal(loaded.keys, set.keys) || len(set.keys) != len(want) {
		t.Fatalf("%d keys and %d loaded ones, want %d: %v", len(set.keys), len(loaded.keys), len(want), err)
	}
	if len(set.blocks) > 3*len(want)/maxBlockEntries+1 {
		t.Errorf("%d items take %d blocks", len(want), len(set.blocks))
	}
}

func TestBlockFormat(t *testing.T) {
	full := fields{State: waiting, Nacked: true, Expired: true, TimesOut: true, Crashes: 2, Turn: 1, Deliveries: 2, Session: 3, Behind: 4, Since: 5, Due: 12, Lease: 8, Key: 9, Tenant: 11, Reason: "no"}
	for field, value := range reflect.ValueOf(full).Fields() {
		neverWaits := field.Name == "Hold" || field.Name == "Unstarted" || field.Name == "Worker" || field.Name == "Started"
		isDropped := field.Name == "Failure" // it would take many times the memory of the rest
		neverParks := field.Name == "Batch" || field.Name == "Lingers" || field.Name == "Unchecked"
		if value.IsZero() && !neverWaits && !neverParks && !isDropped {
			t.Errorf("the field %s needs a column, and a value here", field.Name)
		}
	}
	items := []item{{6, fields{State: waiting, Since: 10, Due: 10}}, {7, full}}
	const want = "010a01026e6f" + "0106" + "ff0f" + "000207090801025704030b"
	encoded := encodeBlock(items)
	if decoded, err := decodeBlock(encoded); hex.EncodeToString(encoded) != want || !slices.Equal(decoded, items) {
		t.Errorf("encoded %x, want %s; decoded %+v, %v", encoded, want, decoded, err)
	}
}

func FuzzDecodeBlock(f *testing.F) {
	f.Add(encodeBlock([]item{{6, fields{Due: 10, Reason: "no"}}, {9, fields{Due: -1, Key: 1 << 63}}}))
	f.Add([]byte{blockVersion, 0, 0, 0x20, 1})
	f.Fuzz(func(t *testing.T, encoded []byte) {
		items, err := decodeBlock(encoded)
		if err != nil {
			return
		}
		again, err := decodeBlock(encodeBlock(items))
		if !slices.EqualFunc(items, again, func(a, b item) bool { return a.offset == b.offset && a.Due == b.Due }) {
			t.Fatalf("%+v became %+v: %v", items, again, err)
		}
	})
}
