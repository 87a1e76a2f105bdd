package fetch

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// coldArchive downloads a batch only for a reader that waits for it.
type coldArchive struct {
	keyedArchive
	downloaded topology.Offset // the end of the batches that can be read
	hangsAt    topology.Offset
	onWait     func()
}

func (a *coldArchive) Read(_ context.Context, _ topology.LogID, from, _ topology.Offset, _ int, wait bool) (data.ReadResult, error) {
	r := a.log.readStored(from, 1)
	if wait {
		a.onWait()
		a.downloaded = min(r.Next, a.hangsAt)
	}
	if from >= a.downloaded {
		return data.ReadResult{Next: from}, ErrPending
	}
	return r, nil
}

func TestPageOfLastRecordsWaitsForDownloads(t *testing.T) {
	const batch = 50 // records, as in addUsers
	last := core.Start{Kind: core.FromEnd, Last: 1000}
	for _, tc := range []struct {
		name          string
		start         core.Start
		batches       int
		hangsAt, want topology.Offset
	}{
		{"last", last, 3, 1000, 3 * batch},
		{"offset", core.Start{Kind: core.FromOffset}, 3, 1000, batch},
		{"the store hangs", last, 3, 2 * batch, 2 * batch},
		{"too many downloads", last, maxDownloads + 2, 1000, maxDownloads * batch},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := newKeyedLog()
			l.addUsers(tc.batches)
			l.localStart = l.end
			store := &coldArchive{keyedArchive: keyedArchive{log: l}, hangsAt: tc.hangsAt}
			rd := NewReader(Config{Logs: l, Remote: l, Transactions: l, Archive: store, Memory: 64 << 20})
			store.onWait = func() {
				if used := rd.Memory.Used(); used != 0 {
					t.Errorf("%d bytes are reserved during a download", used)
				}
			}
			q := &core.FetchRequest{Topic: l.topic, Start: tc.start}
			q.MaxBytes, q.MaxRecords = 2<<20, 1000
			q.Encoding.New = func(*core.Buffer) core.Encoder { return discardingEncoder{} }
			res, body, err := rd.ReadPage(t.Context(), q, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer body.Release()
			if res.Next != tc.want {
				t.Errorf("the page ends at %d, want %d", res.Next, tc.want)
			}
		})
	}
}
