package client

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// What comes behind a batch that was damaged on its way is not handed out before that has come again: a commit would pass over it.
func TestNothingIsPassedOverWhereABatchIsDamaged(t *testing.T) {
	f := newGroupFake(t, 1)
	f.create("t", 1)
	const made = 42
	for i := range made { // large ones, so that the consumer reads ahead
		f.produce("t", 0, fmt.Sprint(i, strings.Repeat("x", largeResponseBytes)))
	}
	f.do(func() { f.damage = 14 })
	k := f.consumer(f.client())
	for next := int64(0); next < made; {
		r := some(t, k, 1)[0]
		if r.Offset > next {
			t.Fatalf("%d follows %d", r.Offset, next-1)
		}
		next = r.Offset + 1
		if next == 8 {
			awaitThat(t, "the answer behind is fetched", func() bool { return k.heldAnswers() > 1 })
		}
	}
	if err := k.Close(inTime(t, 5*time.Second)); err != nil {
		t.Fatal(err)
	}
}
