package consuming

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const explicitQuery = "group=g&topic=t&from=earliest&ackMode=explicit"

// mustCall sends a request of consumer c and checks its status.
func (w *testBroker) mustCall(status int, verb, query, body string) reply {
	w.t.Helper()
	r := w.do(w.t.Context(), "POST", "/v1/consumer/"+verb+"?consumerId=c&"+query, w.jsonType(), body)
	if r.status != status {
		w.t.Fatalf("%s?%s: %d %s, want %d", verb, query, r.status, r.body, status)
	}
	return r
}

// expectOffset checks the committed offset of group g at the initial leader of partition p.
func (r *testCluster) expectOffset(topic topology.Topic, p topology.Partition, want topology.Offset) {
	r.t.Helper()
	if got := r.brokers[p].committed("g", topic, p); got != want {
		r.t.Errorf("partition %d: committed offset %d, want %d", p, got, want)
	}
}

// dropCallsTo makes every request to a broker fail until restore is called.
func (r *testCluster) dropCallsTo(broker topology.Ordinal) (restore func()) {
	r.set(func() {
		r.fault = func(to topology.Ordinal, _ string) error {
			if to == broker {
				return errors.New("dropped")
			}
			return nil
		}
	})
	return func() { r.set(func() { r.fault = nil }) }
}

// D4: at every broker, a request that names no response or offset commits nothing.
func TestExplicitModeCommitsOnlyByName(t *testing.T) {
	for entry := range 3 {
		r := newTestCluster(t)
		topic, b := r.topics.Create("t", 1), r.brokers[entry]
		r.brokers[1].mustCall(200, "register", explicitQuery, "")
		b.produce(topic, 0, "1", "2", "3")
		for _, b := range r.brokers {
			b.want(b.poll("c", "ack=none"), "t@0=1", "t@1=2", "t@2=3")
		}
		b.mustCall(400, "poll", "", "")
		b.mustCall(400, "commit", "", "")
		b.mustCall(400, "nack", "", "")
		b.mustCall(204, "heartbeat", "", "")
		r.expectOffset(topic, 0, 0)
		b.mustCall(204, "commit", "", `{"positions":[{"topic":"t","partition":0,"offset":1}]}`)
		b.mustCall(200, "goodbye", "", "")
		r.expectOffset(topic, 0, 1)

		b.mustCall(200, "register", explicitQuery, "")
		id := r.brokers[2].poll("c").header.Get(pollIDHeader)
		b.mustCall(204, "nack", "ack="+id, "")
		b.mustCall(200, "goodbye", "ack="+id, "")
		r.expectOffset(topic, 0, 3)
	}
}

// D4, D6: once a session has left implicit mode, no broker commits for it implicitly.
func TestExplicitModeNeverDegrades(t *testing.T) {
	for name, setup := range map[string]func(*testCluster){
		"registration without the mode": func(r *testCluster) {
			r.brokers[1].mustCall(200, "register", explicitQuery, "")
			r.brokers[0].mustCall(200, "register", "group=g&topic=t", "")
		},
		"broker restart": func(r *testCluster) {
			r.brokers[0].mustCall(200, "register", explicitQuery, "")
			r.brokers[0].open()
		},
		"registration without the mode at a restarted broker": func(r *testCluster) {
			r.brokers[0].mustCall(200, "register", explicitQuery, "")
			r.brokers[0].open()
			r.brokers[0].register("c", "g", earliest, "t")
		},
		"poll with a poll id": func(r *testCluster) {
			r.brokers[0].register("c", "g", earliest, "t")
			r.brokers[1].mustCall(204, "poll", "ack=2.abc-1", "")
		},
		"poll with ahead": func(r *testCluster) {
			r.brokers[0].register("c", "g", earliest, "t")
			r.brokers[1].mustCall(204, "poll", "ack=none&ahead=2.abc-1", "")
		},
		"local poll that a broker missed": func(r *testCluster) {
			r.brokers[0].register("c", "g", earliest, "t")
			defer r.dropCallsTo(0)()
			r.brokers[1].mustCall(204, "poll", "local=true", "")
		},
		"broker missed the change of mode": func(r *testCluster) {
			r.brokers[0].register("c", "g", earliest, "t")
			defer r.dropCallsTo(0)()
			r.brokers[1].mustCall(200, "register", explicitQuery, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t)
			topic, b := r.topics.Create("t", 1), r.brokers[0]
			setup(r)
			b.produce(topic, 0, "1")
			b.want(b.poll("c"), "t@0=1")
			b.mustCall(400, "poll", "", "")
			b.mustCall(400, "commit", "", "")
			b.want(b.poll("c", "ack=none"), "t@0=1")
		})
	}
}

func TestExplicitRegistrationForms(t *testing.T) {
	for _, c := range []struct{ query, body string }{
		{"consumerId=c&groupId=g&topic=t&onNewGroup=EARLIEST&ackMode=Explicit", ""},
		{"", `{"id":"c","group":"g","topics":["t"],"onNewGroup":"startFromEarliest","ackMode":"explicit"}`},
		{"", "\ufeff" + `{"consumerId":"c","groupId":"g","topics":["t"],"from":"earliest","ackMode":"explicit"}`},
		{"ackMode=explicit&from=earliest", `{"id":"c","group":"g","topics":["t"]}`},
		{"consumerId=c&group=g&topic=t", `{"ackMode":"explicit","onNewGroup":1}`},
	} {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.produce(topic, 0, "1")
		w.produce(topic, 0, "2")
		conn, closeConn := w.conn()
		if r := w.do(conn, "PUT", "/v1/consumer/register?"+c.query, "", c.body); r.header.Get(ackModeHeader) != "explicit" {
			t.Fatalf("%v: %d %s", c, r.status, r.body)
		}
		if r := w.do(conn, "POST", "/v1/consumer/poll", "", ""); r.status != 409 {
			t.Errorf("%v: poll without consumerId: %d", c, r.status)
		}
		closeConn()
		w.mustCall(204, "commit", "ack="+w.mustCall(200, "poll", "", "").header.Get(pollIDHeader), "")
		if got := w.committed("g", topic, 0); got != 2 {
			t.Errorf("%v: committed offset %d, want 2", c, got)
		}
	}
}

func TestRegistrationErrorsGiveARemedy(t *testing.T) {
	w := newTestBroker(t, func(c *testConfig) { c.MaxConsumers = 1 })
	w.register("c", "billing", "", "t")
	conn, closeConn := w.conn()
	defer closeConn()
	for target, want := range map[string]string{
		"register":                                  "consumerId=ID",
		"register?consumerId=d":                     "topic=TOPIC",
		"register?consumerId=d&topic=t&from=5":      "earliest or latest",
		"register?consumerId=d&topic=t&ackMode=yes": "explicit or implicit",
		"register?consumerId=c&topic=t":             "billing",
		"register?consumerId=d&topic=t":             "the limit is 1,",
		"poll":                                      "only on its own connection",
		"poll?consumerId=d":                         "only on its own connection",
	} {
		r := w.do(conn, "POST", "/v1/consumer/"+target, "", "")
		if body := string(r.body); r.status < 400 || !strings.Contains(body, want) || strings.Contains(body, "memory") {
			t.Errorf("%s: %d %s, want an error with %q", target, r.status, body, want)
		}
	}
}

func TestHeartbeatKeepsAResponseOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		defer r.run()()
		topic, b := r.topics.Create("t", 1), r.brokers[0]
		b.mustCall(200, "register", explicitQuery+"&idleTimeout=10s", "")
		b.produce(topic, 0, "1")
		id := b.poll("c").header.Get(pollIDHeader)
		for range 20 {
			time.Sleep(3 * time.Second)
			r.brokers[2].mustCall(204, "heartbeat", "", "")
		}
		b.mustCall(204, "commit", "ack="+id, "")
		r.expectOffset(topic, 0, 1)
		time.Sleep(15 * time.Second)
		b.mustCall(409, "heartbeat", "", "")
	})
}

func TestPooledProxyConnection(t *testing.T) {
	w := newTestBroker(t)
	w.produce(w.topics.Create("t", 1), 0, "1")
	conn, closeConn := w.conn()
	defer closeConn()
	send := func(client, verb, body string) reply {
		req := httptest.NewRequestWithContext(conn, "POST", "/v1/consumer/"+verb, strings.NewReader(body))
		req.Header.Set("X-Forwarded-For", client)
		return w.send(req)
	}
	send("192.0.2.1", "register", `{"id":"c","topics":["t"]}`)
	if r := send("192.0.2.2", "poll", ""); r.status != 409 {
		t.Errorf("poll of another client: %d, want 409", r.status)
	}
	if r := send("192.0.2.1", "poll", ""); r.status != 200 || !strings.Contains(r.header.Get(httpd.WarningHeader), "send ack") {
		t.Errorf("poll of the registered client: %d %v, want 200 with a warning", r.status, r.header)
	}
}

func TestPollDefaults(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, "1")
	w.produce(topic, 0, "2")
	w.register("c", "g", earliest, "t")
	r := w.do(t.Context(), "POST", "/v1/consumer/poll?consumerId=c", "*/*", "")
	if r.header.Get("Content-Type") != codec.BinaryType {
		t.Errorf("poll that accepts anything: %v, want the binary encoding", r.header)
	}
	w.want(w.poll("c", "ack=none"), "t@0=1")
	w.mustCall(200, "register", explicitQuery, "")
	w.want(w.poll("c"), "t@0=1", "t@1=2")
	w.want(w.poll("c", "ack=none&chunks=one"), "t@0=1")
}
