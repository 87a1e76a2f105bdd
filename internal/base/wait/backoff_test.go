package wait

import (
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	b := Backoff{Min: 100, Max: 500}
	for range 2 {
		for _, c := range []struct{ retryAfter, want time.Duration }{{0, 100}, {900, 900}, {0, 400}, {0, 500}, {0, 500}} {
			if got := b.Next(c.retryAfter); got < c.want || got > c.want*5/4 {
				t.Errorf("Next(%d) = %d, want %d plus jitter", c.retryAfter, got, c.want)
			}
		}
		b.Reset()
	}
}
