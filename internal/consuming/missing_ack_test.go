package consuming

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/transport/codec"
)

// forEachRoute runs fn for every pair of brokers. Broker 0 leads topic t, which has two records, and
// consumer c has received them through the first broker. id names that response.
func forEachRoute(t *testing.T, fn func(t *testing.T, second *clusterBroker, id string)) {
	for route := range 9 {
		t.Run(fmt.Sprintf("%d then %d", route/3, route%3), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestCluster(t).onClientPort()
				first := r.brokers[route/3]
				first.produce(r.topics.Create("t", 1), 0, "0", "1")
				first.mustCall(http.StatusOK, "register", "group=g&topic=t", "")
				rep := first.poll("c")
				first.want(rep, "t@0=0", "t@1=1")
				fn(t, r.brokers[route%3], rep.header.Get(pollIDHeader))
			})
		})
	}
}

// D4: the rejection neither commits nor releases the response.
func TestPollWithoutAckIsRejectedWhileAResponseIsOpen(t *testing.T) {
	forEachRoute(t, func(t *testing.T, b *clusterBroker, id string) {
		for range 2 {
			detail := b.mustCall(http.StatusBadRequest, "poll", "", "").detail()
			if !strings.Contains(detail, "Skein-Poll-Id") || !strings.Contains(detail, "ack=none") {
				t.Errorf("the error %q lacks a remedy", detail)
			}
		}
		b.mustCall(http.StatusBadRequest, "commit", "", "")
		b.mustCall(http.StatusBadRequest, "nack", "", "")
		if acked := b.mustCall(http.StatusNoContent, "poll", "ack="+id, "").header.Get(ackHeader); acked != "committed" {
			t.Errorf("ack after the rejections: %q", acked)
		}
	})
}

func TestLostResponseIsDeliveredAgain(t *testing.T) {
	for name, recover := range map[string]func(*clusterBroker) reply{
		"ack=none":    func(b *clusterBroker) reply { return b.poll("c", "ack=none") },
		"earlier ack": func(b *clusterBroker) reply { return b.poll("c", "ack=1.abc-1") },
		"restart": func(b *clusterBroker) reply {
			b.mustCall(http.StatusOK, "register", "group=g&topic=t", "")
			return b.poll("c")
		},
		"goodbye": func(b *clusterBroker) reply {
			b.mustCall(http.StatusOK, "goodbye", "", "")
			b.mustCall(http.StatusOK, "register", "group=g&topic=t", "")
			return b.poll("c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachRoute(t, func(_ *testing.T, b *clusterBroker, _ string) {
				b.want(recover(b), "t@0=0", "t@1=1")
				b.mustCall(http.StatusBadRequest, "poll", "", "")
			})
		})
	}
}

func TestPollNeedsNoAckOnceRecordsAreSettled(t *testing.T) {
	position := func(offset int) string {
		return fmt.Sprintf(`{"positions":[{"topic":"t","partition":0,"offset":%d}]}`, offset)
	}
	for name, settle := range map[string]func(b *clusterBroker, id string){
		"commit": func(b *clusterBroker, id string) { b.mustCall(http.StatusNoContent, "commit", "ack="+id, "") },
		"nack":   func(b *clusterBroker, id string) { b.mustCall(http.StatusNoContent, "nack", "ack="+id, "") },
		"offsets": func(b *clusterBroker, _ string) {
			b.mustCall(http.StatusNoContent, "commit", "", position(1))
			b.mustCall(http.StatusBadRequest, "poll", "", "")
			b.mustCall(http.StatusNoContent, "commit", "", position(2))
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachRoute(t, func(_ *testing.T, b *clusterBroker, id string) {
				settle(b, id)
				b.mustCall(http.StatusNoContent, "poll", "", "")
			})
		})
	}
}

// A proxy may drop a leader's response, which then stays open there. The consumer cannot acknowledge it.
func TestPollNeedsNoAckForAResponseThatWasNeverSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t).onClientPort()
		topic, b := r.topics.Create("t", 3), r.brokers[0]
		b.produce(topic, 1, "1")
		b.produce(topic, 2, "2")
		b.mustCall(http.StatusOK, "register", "group=g&topic=t", "")
		for range 2 {
			b.askFirst(0) // it has nothing, so both other leaders are polled at once
			id := b.mustCall(http.StatusOK, "poll", "", "").header.Get(pollIDHeader)
			b.mustCall(http.StatusNoContent, "commit", "ack="+id, "")
		}
		r.expectOffset(topic, 1, 1)
		r.expectOffset(topic, 2, 1)
	})
}

func TestClientPortEncodings(t *testing.T) {
	r := newTestCluster(t).onClientPort()
	r.brokers[0].produce(r.topics.Create("t", 1), 0, "0")
	r.brokers[0].mustCall(http.StatusOK, "register", "group=g&topic=t", "")
	for accept, want := range map[string]string{
		"":                codec.RecordsType,
		"*/*":             codec.RecordsType,
		"text/html":       codec.RecordsType,
		codec.BinaryType:  codec.BinaryType,
		codec.BatchType:   codec.BatchType,
		codec.RecordsType: codec.RecordsType,

		"application/json, text/plain, */*":     codec.RecordsType, // axios
		"application/json, application/*+json":  codec.RecordsType, // Spring
		"application/json, " + codec.BinaryType: codec.BinaryType,
	} {
		for _, b := range r.brokers[:2] { // the leader and a proxy
			rep := b.do(t.Context(), "POST", "/v1/consumer/poll?consumerId=c&ack=none", accept, "")
			if got := rep.header.Get("Content-Type"); !strings.HasPrefix(got, want) {
				t.Errorf("Accept %q at broker %d: %d with %q, want %q", accept, b.self, rep.status, got, want)
			}
		}
	}
}

// Plain JSON has no keys. A consumer that acknowledged it would never see them.
func TestClientPortRejectsPlainJSON(t *testing.T) {
	w := newTestBroker(t).onClientPort()
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, "0")
	w.mustCall(http.StatusOK, "register", "group=g&topic=t", "")
	poll := "/v1/consumer/poll?consumerId=c&ack=" + w.poll("c").header.Get(pollIDHeader)
	for _, accept := range []string{codec.JSONType, "Application/JSON; charset=utf-8", "application/json, text/plain"} {
		rep := w.do(t.Context(), "POST", poll, accept, "")
		if rep.status != http.StatusBadRequest || !strings.Contains(rep.detail(), codec.RecordsType) {
			t.Errorf("Accept %q: %d %s", accept, rep.status, rep.body)
		}
	}
	if got := w.committed("g", topic, 0); got > 0 {
		t.Errorf("a rejected poll has committed offset %d", got)
	}
}

func TestClientPortRegistration(t *testing.T) {
	w := newTestBroker(t).onClientPort()
	w.produce(w.topics.Create("t", 1), 0, "0", "1")
	if detail := w.mustCall(http.StatusBadRequest, "register", "topic=t&ackMode=implicit", "").detail(); !strings.Contains(detail, "9252") {
		t.Errorf("the error %q does not name the port", detail)
	}
	conn, closeConn := w.conn()
	rep := w.do(conn, "PUT", "/v1/consumer/register", "", `{"id":"c","topics":["t"]}`)
	closeConn()
	if mode := rep.header.Get(ackModeHeader); mode != "explicit" {
		t.Errorf("ack mode %q", mode)
	}
	w.want(w.poll("c"), "t@0=0", "t@1=1")

	if members := w.s.members.Registrar.DescribeAll(nil); members[0].Explicit {
		t.Error("peers are told that the consumer asked for explicit mode")
	}
	w.mustCall(http.StatusOK, "register", "topic=t&ackMode=explicit", "")
	w.mustCall(http.StatusOK, "register", "topic=t", "")
}
