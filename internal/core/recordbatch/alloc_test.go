//go:build !race

package recordbatch

import (
	"strings"
	"testing"
)

// TestNothingAllocated: with buffers grown, a batch costs no allocation, whatever its number of records. Under the race
// detector pools lose a part of what they are given.
func TestNothingAllocated(t *testing.T) {
	var b Builder
	var d Decoder
	var dst []byte
	record := Record{Key: []byte("key"), Value: []byte(strings.Repeat("value ", 20)), Headers: []RecordHeader{{Key: "a"}, {Key: "b", Value: []byte("c")}}}
	round := func() {
		b.Reset(0)
		for range 100 {
			b.Append(&record)
		}
		dst = b.Seal(dst[:0])
		if _, err := d.Decode(dst); err != nil {
			t.Fatal(err)
		}
	}
	round()
	if n := testing.AllocsPerRun(20, round); n > 0 {
		t.Errorf("%v allocations a batch", n)
	}
}
