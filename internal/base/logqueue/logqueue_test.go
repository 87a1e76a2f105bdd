package logqueue

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWriteIsSynchronousWhileTheOutputKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		w := New(&out)
		for _, want := range []string{"a", "aa", "aaa"} {
			fmt.Fprint(w, "a")
			if out.String() != want {
				t.Fatalf("the output has %q, want %q", out.String(), want)
			}
		}
	})
}

func TestBlockedOutputDelaysOnlyTheFirstLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lineBytes, surplus = 1 << 10, 7
		reader, pipe := io.Pipe()
		w := New(pipe)
		var want strings.Builder
		began := time.Now()
		for i := range maxBytes/lineBytes + surplus {
			text := fmt.Sprintf("%*d\n", lineBytes-1, i)
			fmt.Fprint(w, text)
			if want.Len() < maxBytes {
				want.WriteString(text)
			}
		}
		if took := time.Since(began); took != patience || w.Delay() != patience || w.Dropped() != surplus {
			t.Errorf("writing took %v, with a delay of %v and %d dropped lines", took, w.Delay(), w.Dropped())
		}
		w.Flush(time.Second)
		if took := time.Since(began); took != patience+time.Second {
			t.Errorf("Flush returned after %v", took)
		}

		go func() {
			w.Flush(time.Hour)
			pipe.Close()
		}()
		got, err := io.ReadAll(reader)
		if err != nil || string(got) != want.String() || w.Delay() != 0 {
			t.Errorf("read %d of %d bytes, with a delay of %v: %v", len(got), want.Len(), w.Delay(), err)
		}
	})
}
