package links

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestFetchesStayWithinTheirMemory(t *testing.T) {
	const limit, mib = 32 << 20, 1 << 20
	for _, c := range []struct {
		brokers, lastResponse, concurrent int
		maxBytes                          int64
	}{
		{1, 0, 1, 8 * mib}, {4, 0, 4, 4 * mib}, {16, mib, 16, mib}, {100, 0, 16, mib},
		{4, 8 * mib, 2, 4 * mib}, {4, 60 * mib, 1, 4 * mib},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newFetchMemory(limit)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			var held []grant
			for range c.brokers {
				if g, err := m.reserve(ctx, c.brokers, c.lastResponse); err == nil {
					held = append(held, g)
				}
			}
			if g := held[0]; len(held) != c.concurrent || g.maxBytes != c.maxBytes || m.reserved.Load() > limit || (g.maxWait < fetchWait) != (c.brokers > 16) {
				t.Errorf("%+v: %d fetches like %+v reserve %d bytes", c, len(held), g, m.reserved.Load())
			}
			for _, g := range held {
				m.release(g)
			}
			if m.reserved.Load() != 0 || !m.free.TryAcquire(limit) {
				t.Errorf("%+v: memory has leaked", c)
			}
		})
	}
}
