package main

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var testValues = &newPool(100).values

func TestValuesAreNumberedJSON(t *testing.T) {
	for n, v := range testValues {
		if len(v) != 100 || !json.Valid(v) || sequenceOf(v) != n {
			t.Fatalf("value %d is %q", n, v)
		}
	}
}

func TestAudit(t *testing.T) {
	var l ledger
	for _, record := range []struct{ acks, copies, deliveries int }{
		{1, 1, 1},
		{1, 0, 1}, // lost, although it was delivered
		{0, 0, 0}, // not lost, because it was never acknowledged
		{1, 3, 1},
		{1, 1, 4},
	} {
		n, _ := l.add(time.Now())
		for range record.acks {
			l.ack(testValues[n])
		}
		for range record.copies {
			l.found(testValues[n])
		}
		for range record.deliveries {
			l.deliver(testValues[n])
		}
	}
	l.found([]byte("damaged"))
	if got, want := l.audit(), (figures{lost: 1, duplicated: 2, redelivered: 3}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if completed, pending := l.progress(); completed != 2 || pending != 3 {
		t.Errorf("got %d completed and %d pending, want 2 and 3", completed, pending)
	}
}

func TestLatencyRunsFromDueTimeToFirstDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l ledger
		l.add(time.Now().Add(-time.Second))
		for _, event := range []func([]byte){l.ack, l.deliver, l.deliver} {
			event(testValues[0])
			time.Sleep(time.Second)
		}
		if acks, deliveries := l.latencies(0); !slices.Equal(acks, []float64{1}) || !slices.Equal(deliveries, []float64{2}) {
			t.Errorf("got %v and %v, want [1] and [2]", acks, deliveries)
		}
	})
}
