package read

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestAVisitorLimitsOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counter := prometheus.NewCounter(prometheus.CounterOpts{Name: "limits"})
		vs := &visitors{maxStreams: 3, rejected: counter, delayed: counter, open: map[visitorKey]*visitor{}}
		caller := func(key string) core.Caller {
			return core.Caller{Principal: "User:feed", Feed: &core.FeedScope{Topic: "activity", Key: key}}
		}
		var reading atomic.Int32
		finish := make(chan struct{})
		read := func() error {
			reading.Add(1)
			<-finish
			return nil
		}
		for _, key := range []string{"ann", "ann", "ann", "bob"} {
			v, err := vs.enter(caller(key))
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				defer v.exit()
				_ = v.inTurn(t.Context(), read)
			}()
		}
		synctest.Wait()
		if n := reading.Load(); n != 2 {
			t.Errorf("%d streams are reading, want one of each visitor", n)
		}
		if _, err := vs.enter(caller("ann")); !errors.Is(err, topology.ErrBusy) {
			t.Errorf("a stream above the limit: got %v", err)
		}
		close(finish)
		synctest.Wait()
		if n := reading.Load(); n != 4 || len(vs.open) != 0 {
			t.Errorf("%d streams have read, and %d visitors remain", n, len(vs.open))
		}
	})
}
