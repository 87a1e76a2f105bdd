package consuming

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/transport/codec"
)

func TestCrashCountsDuringLeaseLapse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		w := r.brokers[0]
		w.produce(r.topics.Create("t", 1), 0, "0")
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
