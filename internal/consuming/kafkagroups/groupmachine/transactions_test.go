package groupmachine

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func txnOf(producer int64, number int64) core.KafkaTxn {
	return core.KafkaTxn{TransactionalID: "t", ProducerID: producer, Number: number}
}

func (d *driver) commitTxnAt(received time.Time, s core.KafkaSession, t core.KafkaTxn, offsets ...Offset) *result[map[Partition]bool] {
	return call(d, func(r Reply[map[Partition]bool]) { d.m.CommitTxn(d.now, received, d.principal, s, t, offsets, r) })
}

func (d *driver) commitTxn(s core.KafkaSession, t core.KafkaTxn, offset topology.Offset) error {
	d.advance(time.Millisecond)
	return d.commitTxnAt(d.now, s, t, Offset{Partition: orders, Offset: offset}).err
}

func (d *driver) endTxn(t core.KafkaTxn, commit bool) {
	d.Helper()
	d.expect(call(d, func(r Reply[struct{}]) { d.m.EndTxn(d.now, "g", t, commit, r) }).err, nil)
}

// expectOffset checks the committed offset and whether one is pending, also after a failover.
func (d *driver) expectOffset(offset topology.Offset, unstable bool) {
	d.Helper()
	for range 2 {
		got := call(d, func(r Reply[[]Fetched]) {
			d.m.Fetch(core.KafkaOffsetQuery{Group: "g", RequireStable: true}, []Partition{orders}, r)
		}).value[0]
		d.expect(got.Unstable, unstable)
		d.expect(d.fetch().value[0].Offset, offset)
		bytes := d.m.Bytes()
		d.failOver()
		d.expect(d.m.Bytes(), bytes)
	}
}

func TestX9MarkerAppliesOrDropsOffsets(t *testing.T) {
	d := newDriver(t)
	d.expect(d.commitTxn(outsider, txnOf(7, 1), 10), nil)
	d.expectOffset(-1, true)
	d.endTxn(txnOf(7, 1), true)
	d.expectOffset(10, false)
	settled := d.m.Bytes()

	d.expect(d.commitTxn(outsider, txnOf(7, 2), 20), nil)
	d.endTxn(txnOf(7, 1), true) // repeated
	d.endTxn(txnOf(8, 2), true) // of another producer
	d.expectOffset(10, true)
	d.expect(d.commitTxn(outsider, txnOf(7, 1), 11), core.ErrTxnEnded)
	d.endTxn(txnOf(7, 2), false)
	d.expectOffset(10, false)

	d.expect(d.commitTxn(outsider, txnOf(7, 3), 30), nil)
	d.endTxn(txnOf(7, 4), true) // transaction 3 was lost
	d.expectOffset(10, false)
	d.expect(d.m.Bytes(), settled)
}

func TestX9CommitAfterItsMarkerIsRejected(t *testing.T) {
	for name, forget := range map[string]func(*driver){
		"remembered": nil,
		"failover":   (*driver).failOver,
		"evicted": func(d *driver) {
			for producer := range int64(2 * rememberedMarkers) {
				d.endTxn(txnOf(100+producer, 1), true)
			}
		},
	} {
		d := newDriver(t)
		d.advance(time.Second)
		received, want := d.now, error(core.ErrTxnEnded)
		if d.endTxn(txnOf(7, 1), false); forget != nil {
			forget(d)
			want = topology.ErrUnavailable
		}
		if err := d.commitTxnAt(received, outsider, txnOf(7, 1), Offset{Partition: orders}).err; !errors.Is(err, want) || d.m.Has("g") {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
		d.expect(d.commitTxn(outsider, txnOf(7, 2), 1), nil)
	}
}

func TestX9LaterCommitWins(t *testing.T) {
	d := newDriver(t)
	d.commit(outsider, 5)
	d.expect(d.commitTxn(outsider, txnOf(7, 1), 10), nil)
	d.commit(outsider, 5) // although it repeats the committed offset
	d.expectOffset(5, true)
	d.endTxn(txnOf(7, 1), true)
	d.expectOffset(5, false)

	d.expect(d.commitTxn(outsider, txnOf(7, 2), 20), nil)
	d.expect(d.commitTxn(outsider, txnOf(8, 1), 30), nil)
	d.expect(d.commitTxn(outsider, txnOf(9, 1), 40), nil)
	for i := range topology.Offset(100) { // causes snapshots
		d.commitAll(outsider, Offset{Partition: Partition{Topic: "other"}, Offset: i})
	}
	d.endTxn(txnOf(8, 1), true)
	d.expectOffset(30, true)
	d.endTxn(txnOf(7, 2), true)
	d.expectOffset(30, true)
	d.endTxn(txnOf(9, 1), true)
	d.expectOffset(40, false)
}

func TestTxnCommitChecksTheMember(t *testing.T) {
	d := newDriver(t)
	d.expect(d.commitTxn(core.KafkaSession{Group: "g", Generation: 1}, txnOf(7, 1), 1), core.ErrIllegalGeneration)
	a, _ := d.stablePair("static", "")
	stale, fenced, unknown := a.session(), a.session(), a.session()
	stale.Generation, fenced.MemberID, unknown.KafkaIdentity = 0, "old", core.KafkaIdentity{MemberID: "other"}
	for s, want := range map[core.KafkaSession]error{
		a.session(): nil, outsider: nil, stale: core.ErrIllegalGeneration, fenced: core.ErrFencedInstance, unknown: core.ErrUnknownMember,
	} {
		d.expect(d.commitTxn(s, txnOf(7, 1), 1), want)
	}
}

func TestPendingOffsetsAndRemoval(t *testing.T) {
	for name, remove := range map[string]func(*driver){
		"group": func(d *driver) { call(d, func(r Reply[struct{}]) { d.m.Delete("g", r) }) },
		"offset": func(d *driver) {
			call(d, func(r Reply[map[string]bool]) { d.m.DeleteOffsets("g", []Partition{orders}, r) })
		},
		"topic": func(d *driver) { d.deleted = true; d.m.Sweep(d.now, time.Time{}); d.deleted = false },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t)
			d.expect(d.commitTxn(outsider, txnOf(7, 1), 10), nil)
			d.expect(len(d.m.PendingBefore(d.now)), 0)
			d.advance(time.Hour)
			d.m.Sweep(d.now, d.now)
			d.expectOffset(-1, true)
			d.expect(d.m.PendingBefore(d.now)[0], PendingTxn{txnOf(7, 1), "g"})
			remove(d)
			d.endTxn(txnOf(7, 1), true)
			d.expectOffset(-1, false)
		})
	}
}

func TestPendingOffsetsAreBounded(t *testing.T) {
	d := newDriver(t)
	d.advance(time.Second)
	for producer := int64(0); d.commitTxnAt(d.now, outsider, txnOf(producer, 1), Offset{Partition: orders}).value == nil; producer++ {
		d.expect(d.m.Bytes() < 2*d.maxBytes, true)
	}
	d.expect(d.rejections, 1)
}
