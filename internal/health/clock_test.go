package health

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// slowCalls delays each request for longer than maxClockOffset.
type slowCalls map[topology.Ordinal]*call.Set

func (s slowCalls) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	time.Sleep(2 * maxClockOffset)
	return s[to].Calls()[name](context.WithoutCancel(ctx), 0, body)
}

func TestOnlyTheWrongClockIsReported(t *testing.T) {
	for wrongBy, want := range map[time.Duration]string{
		0:                              "",
		-time.Second:                   "",
		-time.Hour:                     "its clock is 1h0m0s behind the other brokers'",
		8*time.Hour + 2*maxClockOffset: "its clock is 8h0m0s ahead of the other brokers'",
	} {
		synctest.Test(t, func(t *testing.T) {
			sets := slowCalls{}
			var clocks []*Clock
			for i, offset := range []time.Duration{wrongBy, 0, 0} {
				self := topology.Ordinal(i)
				sets[self] = call.NewSet(self, sets)
				clocks = append(clocks, NewClock(ClockConfig{
					Calls: sets[self],
					Now:   func() time.Time { return time.Now().Add(offset) },
					Peers: func() []topology.Ordinal { return []topology.Ordinal{(self + 1) % 3, (self + 2) % 3} },
				}))
			}
			var got [3]string
			for i, clock := range clocks {
				clock.compare(t.Context())
				for _, trouble := range clock.Troubles() {
					got[i] += trouble.What
				}
			}
			if got != [3]string{want} {
				t.Errorf("with a clock that is wrong by %v, the brokers report %q", wrongBy, got)
			}
		})
	}
}
