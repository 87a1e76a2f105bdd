package segment

import (
	"bytes"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// FuzzScanner reads anything as a segment: no panic, no endless loop, and what is served is in its place.
func FuzzScanner(f *testing.F) {
	f.Add([]byte{})
	var batches []byte
	for i := range 3 {
		var builder recordbatch.Builder
		builder.Reset(int64(i))
		builder.Append(&recordbatch.Record{Value: []byte("value")})
		at := len(batches)
		batches = builder.Seal(batches)
		recordbatch.SetPosition(batches[at:], topology.Offset(i), 1)
	}
	f.Add(batches)
	f.Add(append(slices.Clone(batches[:30]), batches...))
	f.Fuzz(func(t *testing.T, b []byte) {
		w := Scanner{File: bytes.NewReader(b), Size: int64(len(b)), Until: 1 << 40, AnyVersion: true, Step: 64}
		for range len(b) + 2 {
			h, _, err := w.Peek(true)
			if err == nil {
				if h.BaseOffset != w.Next {
					t.Fatalf("chunk %+v, want offset %d", h, w.Next)
				}
				w.Skip(h)
				continue
			}
			if w.Pos >= w.Size {
				return
			}
			if _, err := w.Resync(nil); err != nil {
				t.Fatal(err)
			}
		}
		t.Fatal("does not come to an end")
	})
}
