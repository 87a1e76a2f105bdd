package fetch

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core"
)

func TestUnreadResponsesDoNotStallAnotherPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		m := NewBudget(64 * size)
		reserve := func(principal string, large bool) (held *Reservation, _ error) {
			err := m.Run(core.WithCaller(t.Context(), core.Caller{Principal: principal}), func(r *Reservation) bool {
				held = r
				return r.Grow(size, large)
			})
			return held, err
		}
		for range 64 {
			if _, err := reserve("a", false); err != nil {
				t.Fatal(err)
			}
		}
		queued := make(chan error)
		go func() {
			_, err := reserve("a", false)
			queued <- err
		}()
		synctest.Wait()

		for _, large := range []bool{false, true} {
			r, err := reserve("b", large)
			if err != nil {
				t.Fatalf("large is %t: %v", large, err)
			}
			if n := r.ResponseBytes(size); n <= SmallResponse {
				t.Errorf("the other principal's responses shrink to %d bytes", n)
			}
		}
		if !m.Blocks("a") || m.Blocks("b") {
			t.Errorf("a blocks: %t, b blocks: %t; want only the first", m.Blocks("a"), m.Blocks("b"))
		}
		if err := <-queued; !errors.Is(err, ErrNoMemory) {
			t.Errorf("beyond the limit: got %v, want ErrNoMemory", err)
		}
	})
}
