package client

import (
	"testing"
	"time"
)

// A new broker is listed before it listens. Its partitions stall until a probe finds it.
func TestProbePauseOfAnAddressThatNeverWorked(t *testing.T) {
	for name, test := range map[string]struct {
		prepare func(f *produceFake)
		isShort bool
	}{
		"the broker has not started": {func(f *produceFake) { f.down(2) }, true},
		"no broker is reachable":     {func(f *produceFake) { f.names = []string{"127.82.9.1", "127.82.9.2", "127.82.9.3"} }, false},
		"another broker responds":    {func(f *produceFake) { f.names = []string{f.hosts[0], f.hosts[1], f.hosts[1]} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newProduceFake(t, 3)
			test.prepare(f)
			c := newTestClient(t, Config{Servers: []string{f.addr(0)}})
			set, err := c.brokers(inTime(t, 10*time.Second))
			if err != nil {
				t.Fatal(err)
			}
			probe := func(ordinal int32) *endpoint {
				key := endpointKey{ordinal, set.addrs[ordinal]}
				c.endpoints.mu.Lock()
				e := c.endpoints.get(key)
				done := c.startProbe(key, e)
				c.endpoints.mu.Unlock()
				<-done
				return e
			}
			probe(0)
			e := probe(2)
			wait := time.Until(e.retryAt)
			if e.open {
				t.Fatal("the address is in use")
			}
			if test.isShort && wait > time.Second {
				t.Errorf("the next probe is in %v, want at most a second", wait)
			}
			if pause := e.retryAt.Sub(e.probed); !test.isShort && pause < 5*time.Second {
				t.Errorf("the probes are %v apart, want at least 5s", pause)
			}
		})
	}
}
