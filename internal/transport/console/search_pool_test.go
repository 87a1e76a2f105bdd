package console

import (
	"context"
	"errors"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// gatedLog has one offset. Each read of it waits for a value from gate.
type gatedLog struct {
	core.Fetcher
	reading chan string // receives the principal of each read
	gate    chan struct{}
}

func (gatedLog) FindTopic(context.Context, core.Caller, string) (topology.Topic, error) {
	return topology.Topic{Name: "t", Partitions: 1}, nil
}

func (l gatedLog) Fetch(_ context.Context, c core.Caller, r core.FetchRequest, respond core.Responder[core.FetchResult]) error {
	if r.Start.Kind == core.FromOffset {
		l.reading <- c.Principal
		<-l.gate
	}
	_, err := respond(&core.FetchResult{Next: 1, HighWatermark: 1})
	return err
}

func TestSearchesShareTheProcessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, results := gatedLog{reading: make(chan string, 8), gate: make(chan struct{})}, make(chan error, 8)
		cfg := browsingConfig(log)
		start := func(principal, query string, wantAdmitted bool) {
			t.Helper()
			go func() {
				in := httptest.NewRequest("GET", "/ui/topic?"+query, nil)
				_, err := showRecords(&request{Config: cfg, ctx: t.Context(), in: in, Form: in.URL.Query(), Caller: core.Caller{Principal: principal}})
				results <- err
			}()
			if synctest.Wait(); (len(log.reading) == 1) != wantAdmitted {
				t.Errorf("%s, %q: admitted = %v", principal, query, !wantAdmitted)
			}
			for len(log.reading) > 0 {
				<-log.reading
			}
		}
		start("ann", "q=x", true)
		start("ann", "q=x", false)
		start("bob", "q=x", true)
		start("ann", "", true) // not a search
		time.Sleep(stepWait / 2)
		start("eve", "q=x", false)
		if t.Failed() {
			close(log.gate)
			return
		}
		if err := <-results; !errors.Is(err, topology.ErrBusy) {
			t.Errorf("ann's second search ends with %v, want ErrBusy", err)
		}
		close(log.gate)
		for range 4 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		if p := cfg.Searches; len(p.slots) > 0 || len(p.shares) > 0 {
			t.Errorf("%d slots and %d shares remain", len(p.slots), len(p.shares))
		}
	})
}

// Each search asks for its next step at once, and together they take much longer than stepWait.
func TestNoSearchStarves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewSearchPool(2, nil)
		var searches sync.WaitGroup
		for _, principal := range []string{"ann", "ann", "ann", "ann", "bob", "bob", "eve", "joe"} {
			searches.Go(func() {
				for range 100 {
					if err := pool.run(t.Context(), principal, func() error { time.Sleep(stepTime); return nil }); err != nil {
						t.Errorf("%s: %v", principal, err)
						return
					}
				}
			})
		}
		searches.Wait()
	})
}
