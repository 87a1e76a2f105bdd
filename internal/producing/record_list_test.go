package producing

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// A request waits for workspace without holding any, and gives up after workspaceWait.
func TestRecordListWaitsEmptyHanded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const others = minWorkspace - 50_000
		workspace := &memory.Budget{Limit: minWorkspace}
		if err := workspace.Reserve(others); err != nil {
			t.Fatal(err)
		}
		var records core.Records
		var want strings.Builder
		for i := range 1000 {
			records = append(records, recordbatch.Record{
				Timestamp: -1, Value: fmt.Appendf(nil, "\t%d", i), Headers: []recordbatch.RecordHeader{{Key: "h", Value: fmt.Append(nil, i)}},
			})
			fmt.Fprintf(&want, `null="\t%d"@-1 h:"%[1]d";`, i)
		}
		req := &request{recordList: recordList{workspace: workspace}, in: &core.AppendRequest{Records: records}}
		began := time.Now()
		if err := req.decode(t.Context(), 100); !errors.Is(err, topology.ErrBusy) || time.Since(began) != workspaceWait {
			t.Fatalf("with a full workspace: %v after %s", err, time.Since(began))
		}
		done := make(chan error)
		go func() { done <- req.decode(t.Context(), 100) }()
		synctest.Wait()
		if held := workspace.Used() - others; held != 0 || cap(req.records) != 0 {
			t.Errorf("a waiting request holds %d bytes and %d records", held, cap(req.records))
		}
		workspace.Release(others)
		if err := <-done; err != nil || fixture.Show(req.records) != want.String() {
			t.Errorf("%d records differ from the input: %v", len(req.records), err)
		}
		if used, least := workspace.Used(), int64(1000*recordStruct)+bytesOf(req.records); used < least {
			t.Errorf("%d bytes reserved, want at least %d", used, least)
		}
		if req.free(); workspace.Used() != 0 {
			t.Errorf("%d bytes leaked", workspace.Used())
		}
	})
}

func TestStoredBatchReservesBeforeDecompressing(t *testing.T) {
	d := batchProducer(t)
	req := new(request)
	defer req.free()
	req.workspace = &d.workspace
	req.in = &core.AppendRequest{HasPartition: true}
	req.encoded = &core.EncodedRequest{Batches: fixture.SealBatch(fixture.BatchTime, 0, 0, 0, strings.Repeat("x", 100_000))}
	if err := d.workspace.Reserve(d.workspace.Limit - 50_000); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // do not wait
	if err := d.producer.parseBatches(ctx, req, 1<<20); !errors.Is(err, topology.ErrBusy) || errors.Is(err, topology.ErrInvalid) {
		t.Errorf("with a full workspace: %v", err)
	}
}
