package consuming

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

func TestCrashCountsDuringLeaseLapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		w := r.brokers[0]
		w.produce(r.topics.create("t", 1), 0, "0")
		w.configureGroup("g", `{"countTimeouts":true}`)
		for _, want := range []string{"0=0", "0=0x2"} {
			ctx, closed := w.conn()
			mustStatus(t, w.do(ctx, "POST", "/v1/consumer/register", "", `{"id":"c","group":"g","topics":["t"],"onNewGroup":1}`), 200)
			w.wantRecords(w.records(w.do(ctx, "POST", "/v1/consumer/poll", codec.RecordsType, "")), want)
			r.set(func() {
				for _, m := range r.brokers {
					m.renewedAt = time.Now().Add(time.Second)
				}
			})
			closed()
			time.Sleep(2 * time.Second)
		}
	})
}

// changingLease is valid in generation 1 for one check, and then returns its fields.
type changingLease struct {
	version topology.Version
	err     error
	checked bool
}

func (l *changingLease) Serve(token.Token) (topology.Version, error) {
	if !l.checked {
		l.checked = true
		return 1, nil
	}
	return l.version, l.err
}

func TestInspectDistinguishesLeaseLapseFromLeaderChange(t *testing.T) {
	for want, lease := range map[error]*changingLease{
		nil:                   {version: 1},
		ErrLeaseRenewing:      {version: 1, err: ErrLeaseRenewing},
		topology.ErrNotLeader: {version: 2},
	} {
		cfg := &Config{Logs: newFakeLogs(), Cluster: Cluster{Lease: lease}}
		ll := LeaderLogs{env: &env{cfg: cfg, cluster: &clusterView{cfg: cfg}}}
		_, err := ll.inspect(&topology.Topic{Partitions: 1}, core.PartitionRef{LeaderEpoch: core.NoEpoch})
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
