package consuming

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// A record is appended after each delivery, so only the case's limit or event ends the poll.
func TestFollowingPollEnds(t *testing.T) {
	for _, tc := range []struct {
		name     string
		limits   core.FetchLimits
		atSecond func(w *testBroker, id string) error // runs while the second result is written
		want     int                                  // deliveries
	}{
		{name: "delivery limit", want: deliveries.MaxPrefetched},
		{name: "maxRecords", limits: core.FetchLimits{MaxRecords: 3}, want: 3},
		{name: "maxBytes", limits: core.FetchLimits{MaxBytes: 1}, want: 1},
		{name: "window", want: 3, atSecond: func(*testBroker, string) error {
			time.Sleep(leader.FollowWindow)
			return nil
		}},
		{name: "failed write", want: 1, atSecond: func(*testBroker, string) error { return io.ErrClosedPipe }},
		{name: "newer poll", want: 2, atSecond: func(w *testBroker, id string) error {
			w.poll("c", "ack=none", "ahead="+id)
			return nil
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestBroker(t)
				topic := w.topics.Create("t", 1)
				w.register("c", "g", earliest, "t")
				w.produce(topic, 0, "1")
				req := core.PollRequest{
					FetchLimits: tc.limits, Consumer: core.Consumer{ID: "c"}, Encoding: codec.PollBatches,
					Ack: core.Ack{Kind: core.AckNone}, Local: true, Follow: true,
				}
				req.Wait = time.Minute
				var ids []string
				err := w.s.Coordinator.Poll(t.Context(), core.Caller{}, req, func(r *core.PollResult) (int, error) {
					if r.Outcome != core.PollRecords {
						return 0, nil
					}
					if len(ids) == 1 && tc.atSecond != nil {
						if err := tc.atSecond(w, r.ID); err != nil {
							return 0, err
						}
					}
					ids = append(ids, r.ID)
					w.produce(topic, 0, "1")
					return r.Len(), nil
				})
				if err != nil || len(ids) != tc.want {
					t.Fatalf("got %d deliveries and error %v, want %d", len(ids), err, tc.want)
				}
				if at := w.committed("g", topic, 0); at > 0 {
					t.Errorf("offset %d was committed without an ack", at)
				}
				// Only the first half reached the client.
				received := (len(ids) + 1) / 2
				again := w.pollItems("c", "ack="+ids[received-1]).itemValues(t)
				if at := w.committed("g", topic, 0); at != topology.Offset(received) || len(again) != len(ids)+1-received {
					t.Errorf("after an ack of %d deliveries: committed offset %d, then %v", received, at, again)
				}
			})
		})
	}
}

// P8: a late renewal delays records, but neither fails a long poll nor causes duplicates.
func TestLongPollWaitsForLeaseRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		topic, m := r.topics.Create("t", 1), r.brokers[0]
		m.register("c", "g", earliest, "t")
		m.produce(topic, 0, "1", "2")
		first := m.poll("c", "maxRecords=1")
		const lapse = 50 * time.Millisecond
		began := time.Now()
		r.set(func() { m.renewedAt = began.Add(lapse) })
		m.want(m.poll("c", "wait=10s", "ack="+first.id()), "t@1=2")
		if waited := time.Since(began); waited < lapse || waited > 2*lapse {
			t.Errorf("the poll waited %v for a lapse of %v", waited, lapse)
		}
	})
}
