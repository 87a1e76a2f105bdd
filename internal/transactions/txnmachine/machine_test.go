package txnmachine

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

var (
	logA, logB = topology.LogID{Topic: uuid.UUID{1}}, topology.LogID{Topic: uuid.UUID{1}, Partition: 1}
	errPending = errors.New("no response yet")
)

// fixture drives one Machine at a time, and keeps its log.
type fixture struct {
	*Machine
	t        *testing.T
	now      time.Time
	stored   [][]byte
	effects  []journal.Effect
	lastID   int64
	open     int
	outcomes []Outcome

	unconfirmed bool // the retention
}

func (f *fixture) Decided(_ string, o Outcome) { f.outcomes = append(f.outcomes, o) }
func (f *fixture) Unfinished(delta int)        { f.open += delta }
func (f *fixture) Rejected(string)             {}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, now: time.UnixMilli(1e12)}
	f.failOver()
	return f
}

// failOver replaces the machine with one that has only the stored records.
func (f *fixture) failOver() {
	if f.Machine != nil {
		f.Close(topology.ErrNotLeader)
	}
	f.effects = nil
	f.Machine = New(Config{
		NewProducerID: func() int64 { f.lastID++; return f.lastID }, Observer: f,
		MaxTimeout: time.Hour, Retention: func() (time.Duration, bool) { return 24 * time.Hour, !f.unconfirmed }, SnapshotBytes: 1 << 10, MaxBytes: 64 << 10,
	})
	for _, record := range f.stored {
		if err := f.Apply(record); err != nil {
			f.t.Fatal(err)
		}
	}
	f.Start(f.now)
	f.write()
}

func (f *fixture) write() {
	batch := f.log.Unwritten()
	if f.stored = append(f.stored, batch.Records...); batch.Snapshot > 0 {
		f.stored = batch.Records[batch.Snapshot:]
	}
	f.log.Written(batch)
	f.effects = append(f.effects, f.log.Effects()...)
}

func (f *fixture) advance(d time.Duration) {
	f.now = f.now.Add(d)
	f.Tick(f.now)
	f.write()
}

// expectMarker completes the only effect.
func (f *fixture) expectMarker(want core.TxnMarker) {
	f.t.Helper()
	if len(f.effects) != 1 || f.effects[0].Call.(*Markers).TxnMarker != want {
		f.t.Fatalf("got the effects %s, want the marker %+v", describe(f.effects), want)
	}
	f.effects[0].Done(f.now)
	f.effects = nil
}

func describe(effects []journal.Effect) (text string) {
	for _, e := range effects {
		text += fmt.Sprintf("%+v", e.Call)
	}
	return text
}

// expect submits a request, writes its records and checks its error.
func expect[T any](f *fixture, want error, submit func(Reply[T])) (result T) {
	f.t.Helper()
	err := errPending
	submit(func(value T, failure error) { result, err = value, failure })
	if f.write(); !errors.Is(err, want) {
		f.t.Fatalf("got %+v, %v; want the error %v", result, err, want)
	}
	return result
}

func as(p core.ProducerEpoch) core.TxnProducer {
	return core.TxnProducer{TransactionalID: "tx", ProducerID: p.ID, Epoch: p.Epoch}
}

func (f *fixture) init(p core.ProducerEpoch, want error) core.ProducerEpoch {
	f.t.Helper()
	return expect(f, want, func(r Reply[core.ProducerEpoch]) {
		f.Init(f.now, "alice", core.TxnInit{TxnProducer: as(p), Timeout: time.Minute}, r)
	})
}

func (f *fixture) join(p core.ProducerEpoch, log topology.LogID, add bool, want error) core.TxnNumber {
	f.t.Helper()
	return expect(f, want, func(r Reply[Joined]) { f.Join(f.now, as(p), Participants{Logs: []topology.LogID{log}}, add, r) }).Number
}

func (f *fixture) end(p core.ProducerEpoch, commit, newEpoch bool, want error) core.ProducerEpoch {
	f.t.Helper()
	return expect(f, want, func(r Reply[core.ProducerEpoch]) {
		f.End(f.now, core.TxnEnd{TxnProducer: as(p), Commit: commit, NewEpoch: newEpoch}, r)
	})
}

func TestX1MarkersFollowTheStoredDecision(t *testing.T) {
	f := newFixture(t)
	p := f.init(core.NoProducer, nil)
	f.join(p, logA, true, nil)
	f.End(f.now, core.TxnEnd{TxnProducer: as(p), Commit: true}, func(_ core.ProducerEpoch, err error) {
		if err == nil {
			t.Error("a commit succeeded that was never stored")
		}
	})
	if effects := f.log.Effects(); len(effects) > 0 {
		t.Fatalf("markers before the decision is stored: %s", describe(effects))
	}
	f.failOver()
	f.end(p, false, false, nil)
	f.failOver()
	f.join(p, logA, true, core.ErrTxnConcurrent)
	f.end(p, true, false, core.ErrTxnState)
	f.expectMarker(core.TxnMarker{ProducerID: p.ID, Number: 1})
	f.advance(completeDelay)
	if f.failOver(); len(f.effects) > 0 || f.open != 0 || f.join(p, logA, true, nil) != 2 {
		t.Errorf("after a stored completion: effects %s, %d unfinished", describe(f.effects), f.open)
	}
}

func TestX2ParticipantsAreStored(t *testing.T) {
	f := newFixture(t)
	p := f.init(core.NoProducer, nil)
	f.join(p, logA, false, core.ErrTxnState)
	f.join(p, logA, true, nil)
	f.failOver()
	f.join(p, logA, false, nil)
	f.join(p, logB, false, core.ErrTxnState)
	for log, want := range map[topology.LogID]core.TxnNumber{logA: 1, logB: 0} {
		got := expect(f, nil, func(r Reply[core.TxnNumber]) {
			f.Machine.Unfinished(p.ID, Participants{Logs: []topology.LogID{log}}, r)
		})
		if got != want {
			t.Errorf("unfinished in %v: got %d, want %d", log, got, want)
		}
	}
}

func TestBusyProducerWritesTwoRecordsPerTransaction(t *testing.T) {
	f := newFixture(t)
	p := f.init(core.NoProducer, nil)
	for number := range core.TxnNumber(5) {
		f.join(p, logA, true, nil)
		p = f.end(p, true, true, nil)
		f.expectMarker(core.TxnMarker{ProducerID: p.ID, Epoch: p.Epoch, Number: number + 1, Commit: true})
		f.now = f.now.Add(completeDelay / 3)
		if f.Tick(f.now); f.log.HasUnwritten() {
			t.Fatal("the next transaction would wait for the record of a completion")
		}
	}
}

func TestX4DelayedEndCannotEndTheNextTransaction(t *testing.T) {
	f := newFixture(t)
	first := f.init(core.NoProducer, nil)
	f.join(first, logA, true, nil)
	second := f.end(first, true, true, nil)
	f.failOver()
	if again := f.end(first, true, true, nil); again != second {
		t.Errorf("a repeated commit returned %v, want %v", again, second)
	}
	f.end(first, false, true, core.ErrTxnState)
	f.expectMarker(core.TxnMarker{ProducerID: first.ID, Epoch: 1, Number: 1, Commit: true})
	f.join(first, logA, true, core.ErrStaleEpoch)
	f.join(second, logA, true, nil)
	f.end(first, true, true, core.ErrStaleEpoch)
	f.init(first, core.ErrStaleEpoch)
}

func TestX4SuccessorFencesForGood(t *testing.T) {
	for _, open := range []bool{false, true} {
		f := newFixture(t)
		zombie := f.init(core.NoProducer, nil)
		if open {
			f.join(zombie, logA, true, nil)
			f.init(core.NoProducer, core.ErrTxnConcurrent)
			f.end(zombie, false, true, core.ErrStaleEpoch)
			f.expectMarker(core.TxnMarker{ProducerID: zombie.ID, Epoch: 1, Number: 1})
		}
		successor := f.init(core.NoProducer, nil)
		f.failOver()
		f.init(zombie, core.ErrStaleEpoch)
		f.end(zombie, true, false, core.ErrStaleEpoch)
		f.join(zombie, logA, true, core.ErrStaleEpoch)
		f.join(successor, logA, true, nil)
	}
}

func TestX4EpochOverflow(t *testing.T) {
	f := newFixture(t)
	f.stored = [][]byte{[]byte(`{"id":"tx","producer":{"id":77,"epoch":32766},"timeoutMs":60000,"state":"Empty"}`)}
	f.failOver()
	old := core.ProducerEpoch{ID: 77, Epoch: math.MaxInt16 - 1}
	f.join(old, logA, true, nil)
	next := f.end(old, true, true, nil)
	if f.failOver(); next.ID == old.ID || next.Epoch != 0 || f.end(old, true, true, nil) != next {
		t.Fatalf("after %v came %v", old, next)
	}
	if n := expect(f, nil, func(r Reply[core.TxnNumber]) { f.Machine.Unfinished(old.ID, Participants{}, r) }); n != 1 {
		t.Errorf("the old id has the unfinished transaction %d, want 1", n)
	}
	f.expectMarker(core.TxnMarker{ProducerID: old.ID, Epoch: math.MaxInt16, Number: 1, Commit: true})
	f.join(next, logA, true, nil)
}

func TestX8TimeoutSurvivesFailover(t *testing.T) {
	f := newFixture(t)
	p := f.init(core.NoProducer, nil)
	f.join(p, logA, true, nil)
	f.advance(59 * time.Second)
	f.join(p, logB, true, nil)
	f.failOver()
	f.advance(time.Second)
	f.expectMarker(core.TxnMarker{ProducerID: p.ID, Epoch: 1, Number: 1})
	f.end(p, true, false, core.ErrStaleEpoch)
	f.end(p, true, true, core.ErrTxnState)
	f.join(p, logA, true, core.ErrStaleEpoch)
	f.join(f.init(p, nil), logA, true, nil) // unlike a fenced producer, it may recover
	if fmt.Sprint(f.outcomes) != "[timed_out]" {
		t.Errorf("outcomes: %v", f.outcomes)
	}
}

func TestTopicIsInUseUntilItsMarkerCannotBeRepeated(t *testing.T) {
	f := newFixture(t)
	p := f.init(core.NoProducer, nil)
	f.join(p, logA, true, nil)
	f.end(p, true, false, nil)
	inUse := func() int { return len(expect(f, nil, func(r Reply[[]uuid.UUID]) { f.Topics(f.now, r) })) }
	before := inUse()
	f.expectMarker(core.TxnMarker{ProducerID: p.ID, Number: 1, Commit: true})
	after := inUse()
	if f.failOver(); before != 1 || after != 0 || len(f.effects) > 0 {
		t.Errorf("%d topics before the marker and %d after it; the successor sends %s", before, after, describe(f.effects))
	}
}

func TestIdleIDExpires(t *testing.T) {
	f := newFixture(t)
	p := f.init(core.NoProducer, nil)
	f.advance(23 * time.Hour)
	f.join(p, logA, false, core.ErrTxnState)
	f.advance(time.Hour)
	if f.Bytes() != 0 || !f.NextTick().IsZero() {
		t.Errorf("%d bytes and the timer %v remain", f.Bytes(), f.NextTick())
	}
	f.failOver()
	f.join(p, logA, true, core.ErrTxnProducerID)
}

func TestT11UnconfirmedRetentionKeepsIDs(t *testing.T) {
	f := newFixture(t)
	f.init(core.NoProducer, nil)
	f.unconfirmed = true
	f.advance(25 * time.Hour)
	if f.Bytes() == 0 {
		t.Error("the id has expired")
	}
	f.unconfirmed = false
	f.advance(time.Hour)
	if f.Bytes() != 0 {
		t.Error("the id remains")
	}
}

func TestMemoryIsSharedFairly(t *testing.T) {
	f := newFixture(t)
	p := f.init(core.NoProducer, nil)
	created := 0
	fill := func(owner string) (n int) {
		for err := error(nil); err == nil; n++ {
			created++
			r := core.TxnInit{TxnProducer: core.TxnProducer{TransactionalID: fmt.Sprint(created), ProducerID: -1, Epoch: -1}, Timeout: time.Minute}
			f.Init(f.now, owner, r, func(_ core.ProducerEpoch, failure error) { err = failure })
			f.write()
		}
		return n - 1
	}
	greedy := fill("alice")
	f.failOver()
	if again, other := fill("alice"), fill("bob"); greedy < 80 || again > 0 || other < 5 {
		t.Errorf("alice got %d ids and then %d, bob %d", greedy, again, other)
	}
	f.join(p, logA, true, nil)
	expect(f, errFull, func(r Reply[Joined]) {
		f.Join(f.now, as(p), Participants{Groups: []string{strings.Repeat("g", 9000)}}, true, r)
	})
	if f.now = f.now.Add(evictAfter); fill("alice") < 4 || f.entries["tx"] == nil || f.entries["1"] != nil {
		t.Error("new ids must replace the oldest idle ones, and not one with an open transaction")
	}
}

// Flink's sink takes a new id for each subtask and checkpoint. The memory holds about 80 ids.
func TestSingleUseIDsMakeSpaceForTheirSuccessors(t *testing.T) {
	f := newFixture(t)
	must := func(_ core.ProducerEpoch, err error) {
		if err != nil {
			t.Fatalf("with %d ids: %v", len(f.entries), err)
		}
	}
	run := func(id string, transactions int) {
		for range max(transactions, 1) {
			f.Init(f.now, "flink", core.TxnInit{TxnProducer: core.TxnProducer{TransactionalID: id, ProducerID: -1, Epoch: -1}, Timeout: time.Minute}, must)
			if f.write(); transactions == 0 {
				return
			}
			p := core.TxnProducer{TransactionalID: id, ProducerID: f.entries[id].Producer.ID, Epoch: f.entries[id].Producer.Epoch}
			f.Join(f.now, p, Participants{Logs: []topology.LogID{logA}}, true, func(_ Joined, err error) { must(core.NoProducer, err) })
			f.End(f.now, core.TxnEnd{TxnProducer: p, Commit: true}, must)
			f.write()
			f.effects[0].Done(f.now) // the markers
			f.effects = nil
		}
	}
	run("regular", 2)
	for checkpoint := range 100 {
		for subtask := range 10 {
			run(fmt.Sprint(subtask, "-", checkpoint), subtask%2) // a subtask without records opens no transaction
		}
		f.advance(10 * time.Second)
	}
	if f.entries["regular"] == nil {
		t.Error("an id with several transactions was forgotten within an hour")
	}
}

func FuzzApply(f *testing.F) {
	f.Add([]byte(`{"id":"tx","producer":{"id":7,"epoch":3},"timeoutMs":1,"state":"Ongoing","number":2,"groups":["g"]}`))
	f.Add([]byte(`{"id":"tx","state":"PrepareCommit","marker":{"id":7},"partitions":{"01000000-0000-0000-0000-000000000000":[1]}}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, record []byte) {
		fx := newFixture(t)
		if fx.Apply(record) != nil {
			return
		}
		fx.Start(fx.now)
		fx.advance(2 * time.Hour)
		if fx.Close(topology.ErrNotLeader); fx.open != 0 {
			t.Errorf("%d transactions are counted after Close", fx.open)
		}
	})
}
