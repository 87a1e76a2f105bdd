package consuming

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// A poll that a broker sent before the consumer went to another one, and that comes late, does not take back what that one has handed on.
// Without an ack it does after a while: the answer may have been lost.
func TestDelayedPollWaitsForTheAck(t *testing.T) {
	for _, tc := range []struct {
		name  string
		acked bool
		by    topology.Ordinal // who handed the answer on; 0: it was given to the consumer itself
	}{
		{"the consumer has the answer", true, 2}, {"the answer was lost", false, 2}, {"the consumer has asked the leader itself", true, 0},
	} {
		acked := tc.acked
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestCluster(t, patient)
				topic := r.topics.Create("t", 1)
				r.brokers[0].register("c", "g", earliest, "t")
				r.brokers[0].produce(topic, 0, "0")
				var turns atomic.Int64
				poll := func(from topology.Ordinal, ack string, more ...string) *http.Response {
					v := url.Values{"consumerId": {"c"}, "ack": {ack}, sequenceParam: {strconv.FormatInt(turns.Add(1), 10)}}
					for _, name := range more {
						v.Set(name, "true")
					}
					ctx := context.Background()
					if from != 0 {
						ctx = httpd.WithPeer(ctx, from)
					}
					req := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/consumer/poll?"+v.Encode(), nil)
					req.Header.Set("Accept", "application/json")
					rec := httptest.NewRecorder()
					r.brokers[0].h.ServeHTTP(rec, req)
					return rec.Result()
				}
				first := poll(tc.by, "none", acksByIDParam)
				if first.StatusCode != http.StatusOK {
					t.Fatalf("poll: %s", first.Status)
				}
				late := make(chan *http.Response)
				go func() { late <- poll(1, "none", acksByIDParam) }()
				time.Sleep(100 * time.Millisecond)
				if acked {
					if got := poll(2, first.Header.Get(pollIDHeader), ackOnlyParam).Header.Get(ackHeader); got != string(core.AckCommitted) {
						t.Errorf("the ack is %q", got)
					}
				}
				switch rep := <-late; {
				case acked && (rep.StatusCode != http.StatusNoContent || rep.Header.Get("Skein-Reason") != string(core.PollSuperseded)):
					t.Errorf("the late poll: %s %v", rep.Status, rep.Header)
				case !acked && rep.StatusCode != http.StatusOK:
					t.Errorf("the poll after an answer that was lost: %s %v", rep.Status, rep.Header)
				}
			})
		})
	}
}

// What a broker has fetched of another one and does not hand on is there for the next poll at once, wherever that comes from.
func TestDroppedResponseIsReleasedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, patient)
		topic := r.topics.Create("t", 1)
		r.brokers[0].register("c", "g", earliest, "t")
		ack := ""
		for i := range 2 { // through two brokers, so that they know that it asks more than one
			r.brokers[0].produce(topic, 0, strconv.Itoa(i))
			rep := r.brokers[1+i].poll("c", "ack="+ackOr(ack))
			r.brokers[0].want(rep, "t@"+strconv.Itoa(i)+"="+strconv.Itoa(i))
			ack = rep.header.Get(pollIDHeader)
		}
		ses, err := r.brokers[1].session("c")
		if err != nil {
			t.Fatal(err)
		}
		ses.Group.Lock()
		ses.Sequences = map[topology.Ordinal]int64{2: 1}
		ses.Group.Unlock()
		r.brokers[0].poll("c", "ack="+ack)
		r.brokers[0].produce(topic, 0, "2")
		taken, err := r.brokers[1].s.proxy.Peers.Poll(t.Context(), 0, ses, &leader.Query{PollRequest: core.PollRequest{
			FetchLimits: core.FetchLimits{MaxBytes: 1 << 20, MaxRecords: 100}, Encoding: codec.PollJSON, AcksByID: true,
		}})
		if err != nil || taken.Outcome != core.PollRecords {
			t.Fatalf("%s %v", taken.Outcome, err)
		}
		taken.Release()
		r.brokers[1].s.proxy.Peers.ReportDropped(ses, taken.ID)
		synctest.Wait()
		began := time.Now()
		r.brokers[2].want(r.brokers[2].poll("c", "ack=none"), "t@2=2")
		if took := time.Since(began); took >= 500*time.Millisecond {
			t.Errorf("it came after %v", took)
		}
	})
}

// patient has polls wait for acks as long as they do by default.
func patient(c *testConfig) { c.AckGrace = 0 }

func ackOr(id string) string {
	if id == "" {
		return "none"
	}
	return id
}

// A consumer that reads ahead says what it has: nobody waits for its ack.
func TestPrefetchWaitsForNoAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, patient)
		topic := r.topics.Create("t", 1)
		r.brokers[0].register("c", "g", earliest, "t")
		r.brokers[0].produce(topic, 0, "0", "1")
		first := r.brokers[1].poll("c", "ack=none", "maxRecords=1")
		r.brokers[0].want(first, "t@0=0")
		began := time.Now()
		r.brokers[0].want(r.brokers[2].poll("c", "ack=none", "ahead="+first.header.Get(pollIDHeader)), "t@1=1")
		if took := time.Since(began); took > 0 {
			t.Errorf("it came after %v", took)
		}
	})
}
