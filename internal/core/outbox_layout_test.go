package core

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestJobIDsOfATransaction(t *testing.T) {
	layout := LayoutOf([]SealedBatch{
		{Contents: []SealedRecord{{2, 900}, {4, 1000}}},
		{Contents: []SealedRecord{{1, 1000}}},
		{Contents: []SealedRecord{{3, 1000}}},
	})
	receipts := []OutboxReceipt{
		{Topic: "a", Partition: 3, Offset: new(topology.Offset(7))},
		{Topic: "b", Offset: new(topology.Offset(0))},
		{Topic: "pending"},
	}
	for name, c := range map[string]struct {
		result OutboxResult
		want   string
	}{
		"whole":           {OutboxResult{Receipts: receipts, Layout: layout}, "[b:0:0:1000 a:3:7:900 <nil> a:3:8:1000]"},
		"no layout":       {OutboxResult{Receipts: receipts}, "[]"},
		"cut layout":      {OutboxResult{Receipts: receipts, Layout: layout[:len(layout)-1]}, "[]"},
		"missing receipt": {OutboxResult{Receipts: receipts[:2], Layout: layout}, "[]"},
	} {
		if got := fmt.Sprint(c.result.JobIDs()); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
