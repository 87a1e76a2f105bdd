package redo

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type driver struct {
	*Machine
	now time.Time
	log [][]byte
}

type response struct {
	core.OutboxResult
	err      error
	received bool
}

func newDriver(backlog, results int64) *driver {
	cfg := Config{Window: time.Minute, Backlog: fair.NewPool("", backlog), Results: fair.NewPool("", results), MinLogBytes: 1 << 20}
	return &driver{Machine: New(cfg), now: time.UnixMilli(1000)}
}

func (d *driver) submit(principal, key, pollID string) *response {
	r := new(response)
	batch := Batch{SealedBatch: core.SealedBatch{RoutedPartition: core.RoutedPartition{Topic: "t"}, Records: 1, Bytes: []byte("x")}, Floor: 5}
	d.Submit(d.now, Request{Key: key, Digest: "d", Principal: principal, Repeatable: true, PollID: pollID, Batches: []Batch{batch}},
		func(result core.OutboxResult, err error) { *r = response{result, err, true} })
	return r
}

func (d *driver) flush() {
	b := d.Journal().Unwritten()
	d.log = append(d.log, b.Records...)
	d.Journal().Written(b)
}

// finish performs all effects.
func (d *driver) finish() {
	for more := true; more; {
		d.flush()
		effects := d.Journal().Effects()
		for _, e := range effects {
			if w, ok := e.Call.(*Write); ok {
				w.Result.Offset = new(topology.Offset(7))
			}
			e.Done(d.now)
		}
		more = len(effects) > 0
	}
}

func (d *driver) advance(by time.Duration) {
	if d.now = d.now.Add(by); !d.NextTick().IsZero() && !d.NextTick().After(d.now) {
		d.Tick(d.now)
	}
}

func TestH4PendingIsReportedOnlyAfterTheDecisionIsStored(t *testing.T) {
	d := newDriver(1<<20, 1<<20)
	r := d.submit("", "k", "")
	if d.advance(Patience); r.received {
		t.Fatalf("response before the decision is stored: %+v", r)
	}
	if d.flush(); !r.Pending || r.Receipts[0].Offset != nil {
		t.Fatalf("response: %+v", r)
	}
	d.advance(24 * time.Hour)
	d.finish()
	if r := d.submit("", "k", ""); !r.Duplicate || r.Pending || *r.Receipts[0].Offset != 7 {
		t.Errorf("repetition: %+v", r)
	}
	if d.advance(time.Minute); d.Bytes() != 0 {
		t.Errorf("%d bytes are in use after the window", d.Bytes())
	}
}

func TestH3LateHoldsDecideNothing(t *testing.T) {
	d := newDriver(1<<20, 1<<20)
	r := d.submit("", "k", "poll")
	d.advance(Patience)
	if d.finish(); !errors.As(r.err, new(Rejection)) || len(d.log) != 0 {
		t.Errorf("error %v, log %s", r.err, d.log)
	}
}

func TestBacklogIsShared(t *testing.T) {
	d := newDriver(64<<10, 1<<20)
	for key := "k"; !errors.Is(d.submit("greedy", key, "").err, topology.ErrBusy); key += "k" {
		if len(key) > 10 {
			t.Fatal("the backlog has no bound")
		}
	}
	if r := d.submit("modest", "m", ""); r.err != nil {
		t.Errorf("another principal: %v", r.err)
	}
}

func TestH4OnlyResultsWithAPollAreEvicted(t *testing.T) {
	d := newDriver(1<<20, 1000) // two results
	for _, request := range [][2]string{{"first", ""}, {"a", "poll"}, {"second", ""}, {"b", "poll"}} {
		r := d.submit("", request[0], request[1])
		if d.finish(); !r.received || r.err != nil {
			t.Fatalf("%s: %+v", request[0], r)
		}
	}
	if r := d.submit("", "third", ""); !errors.Is(r.err, topology.ErrBusy) {
		t.Errorf("with a full pool: %+v", r)
	}
	if r := d.submit("", "first", ""); !r.Duplicate {
		t.Errorf("repetition: %+v", r)
	}
}

func TestRecordFormat(t *testing.T) {
	d := newDriver(1<<20, 1<<20)
	d.submit("ann", "k", "")
	d.finish()
	for i, want := range []string{
		`{"key":"k","digest":"d","principal":"ann","repeatable":true,"batches":[{"topic":"t","id":"00000000-0000-0000-0000-000000000000",` +
			`"partition":0,"token":0,"records":1,"batch":"eA==","floor":5}],"number":1,"decided":1000}`,
		`{"key":"k","digest":"d","principal":"ann","repeatable":true,"number":1,"decided":1000,"completed":1000,` +
			`"receipts":[{"topic":"t","partition":0,"records":1,"offset":7}]}`,
	} {
		if string(d.log[i]) != want {
			t.Errorf("record %d is\n%s, want\n%s", i, d.log[i], want)
		}
	}
}

func TestPendingIsReportedBeforeTheCallerGivesUp(t *testing.T) {
	d := newDriver(1<<20, 1<<20)
	patient, hurried := d.submit("a", "k", ""), false
	d.flush()
	d.Repeat(d.now, Request{Key: "k", Digest: "d", ReplyBy: d.now.Add(time.Second)}, func(r core.OutboxResult, _ error) { hurried = r.Pending })
	if d.advance(time.Second); !hurried || patient.received {
		t.Errorf("after a second, the request with a deadline is pending: %t; the other has a response: %t", hurried, patient.received)
	}
}

// An earlier transaction may complete after the numbers have wrapped. A successor that replays this
// must not reuse a number.
func TestNumbersWrap(t *testing.T) {
	d := newDriver(1<<20, 1<<20)
	d.number = math.MaxInt32 - 1
	d.submit("", "last", "")
	d.submit("", "wrapped", "")
	d.flush()
	replayed := append(d.log, d.log[0]) // a later record of the earlier transaction

	successor := newDriver(1<<20, 1<<20)
	for _, record := range replayed {
		if err := successor.Apply(record); err != nil {
			t.Fatal(err)
		}
	}
	successor.submit("", "next", "")
	for key, want := range map[string]int32{"last": math.MaxInt32, "wrapped": 1, "next": 2} {
		if got := successor.byKey[key].Number; got != want {
			t.Errorf("%s has number %d, want %d", key, got, want)
		}
	}
}
