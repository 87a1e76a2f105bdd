package archive

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestScanReadsEverythingThatIsIntact(t *testing.T) {
	store := storetest.NewMemory()
	value := make([]byte, blockBytes/2) // two batches fill a block
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	// put stores batches of one record. It damages the one at an offset, or the footer for next.
	put := func(base, first, next, damaged topology.Offset) {
		b, flip := builder{Object: Object{Base: base}}, -1
		for o := first; o < next; o++ {
			var records recordbatch.Builder
			records.Reset(1)
			records.Append(&recordbatch.Record{Value: value, Timestamp: 1})
			batch := records.Seal(nil)
			recordbatch.SetPosition(batch, o, 1)
			h, err := recordbatch.Check(batch)
			if err != nil {
				t.Fatal(err)
			}
			if b.buf = append(b.buf, batch...); o == damaged {
				flip = len(b.buf) - 1
			}
			b.added(h, 1)
		}
		if b.finish(); damaged == next {
			flip = len(b.buf) - 1
		}
		if flip >= 0 {
			b.buf[flip]++
		}
		if err := store.Put(t.Context(), b.Key(testLog), b.buf); err != nil {
			t.Fatal(err)
		}
	}
	put(3, 1, 3, -1) // the base lacks offset 0, for which an ordinary object is no substitute
	put(0, 0, 4, -1)
	put(0, 4, 10, 6)   // loses the block of 6 and 7
	put(0, 10, 14, 11) // another object has 11
	put(0, 11, 12, -1)
	put(0, 14, 15, 15)
	put(0, 17, 19, -1)
	var got string
	err := Scan(t.Context(), store, testLog, 3, 0, 18, func(h recordbatch.Header, _ []byte) error {
		got += fmt.Sprint(h.BaseOffset, " ")
		return nil
	}, func(from, to topology.Offset, cause error) {
		got += fmt.Sprintf("[%d,%d)%t ", from, to, cause == ErrMissing)
	})
	if want := "[0,1)true 1 2 3 4 5 [6,8)false 8 9 10 11 12 13 [14,15)false [15,17)true 17 "; err != nil || got != want {
		t.Errorf("got  %s, %v\nwant %s", got, err, want)
	}
}
