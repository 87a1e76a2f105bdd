package records

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRangesOfLinesThatFailed(t *testing.T) {
	line := func(file string, n int) inputLine { return inputLine{file: file, number: n} }
	var f failures
	if f.err() != nil {
		t.Errorf("no line failed: %v", f.err())
	}
	for i := 1; i <= 9; i++ {
		switch {
		case i < 4, i == 9:
			f.add(line("a", i), notStored, errors.New("x"))
		case i == 5, i == 6:
			f.add(line("a", i), outcomeUnknown, errors.New("x"))
		default:
			f.add(line("a", i), "", nil)
		}
	}
	f.add(line("b", 1), notStored, errors.New("x"))
	want := "a lines 1 to 3: not stored: x\na lines 5 to 6: outcome unknown: x\na line 9 to b line 1: not stored: x"
	if got := f.err().Error(); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	for i := range 50 {
		f.add(line("c", i+1), notStored, fmt.Errorf("%d", i))
	}
	if got := f.err().Error(); !strings.HasSuffix(got, "\nand 43 more lines were not acknowledged") || strings.Count(got, "\n") != maxFailures {
		t.Errorf("%q", got)
	}
}

// The default batching keeps the order and loses nothing, however lines come.
func TestProduceSlowInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &producer{topic: "t", flags: produceFlags{batch: 100}}
		batch := &batch{p: p}
		lines := make(chan []inputRecord)
		go func() {
			for i := range 3 {
				lines <- []inputRecord{{line: inputLine{"stdin", i + 1}}}
				time.Sleep(3 * produceLinger)
			}
			close(lines)
		}()
		var counts []int
		for more := true; more; {
			more = batch.fill(context.Background(), lines)
			counts = append(counts, batch.count)
		}
		if fmt.Sprint(counts) != "[1 1 1 0]" {
			t.Errorf("batches of %v records, want each line sent as it came", counts)
		}
	})
}
