//go:build cluster

//lint:file-ignore SA1019 the gossip port is spoken to with golang.org/x/net/http2 as brokers do

package cluster

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/net/http2"
)

const (
	gossipPort = 9255
	dataPort   = 9256
)

// TestAbuse attacks the ports between the brokers while clients write: rubbish, half hellos, huge lengths, hellos of another
// cluster, of other versions and of a broker that is up, frames with wrong checksums, a peer that never reads, crowds of
// connections. No range changes its leader, memory stays bounded, what was refused is counted and logged once.
func TestAbuse(t *testing.T) {
	c := start(t, harness.ClusterOptions{})
	l := startLoads(t, c)
	l.writesGoOn(t, 15*time.Second)
	before, rss := generations(t, c), map[int]int64{}
	for i := range c.Size() {
		rss[i] = c.Broker(i).RSS(t)
	}
	target := c.Broker(0)
	a := &attacker{t: t, gossip: target.Addr(gossipPort), data: target.Addr(dataPort), view: mustView(t, target)}
	defer a.close()
	for _, step := range []struct {
		name string
		do   func()
	}{
		{"rubbish", a.rubbish}, {"hellos", a.hellos}, {"a broker that is up", a.impostor}, {"checksums", a.checksums},
		{"a peer that never reads", a.neverReads}, {"a crowd", a.crowd}, {"bodies", a.bodies},
		{"marks of forwarded requests", func() { a.forwarded(target) }},
	} {
		began := time.Now()
		step.do()
		t.Logf("%s took %v", step.name, time.Since(began).Round(time.Millisecond))
		l.writesGoOn(t, 15*time.Second)
	}
	time.Sleep(2 * time.Second) // longer than failure-timeout: what was believed has had its effect
	if after := generations(t, c); after != before {
		t.Errorf("ranges were closed:\n%s\nwere\n%s", after, before)
	}
	for i := range c.Size() {
		b := c.Broker(i)
		if grown := b.RSS(t) - rss[i]; grown > 160<<20 {
			t.Errorf("broker %d grew by %d MiB", i, grown>>20)
		}
		for _, text := range []string{"handler panicked", `"level":"error"`} {
			if strings.Contains(b.Log(), text) {
				t.Errorf("broker %d logged %q:\n%s", i, text, b.Log())
			}
		}
	}
	if n := strings.Count(target.Log(), "peer rejected"); n < 2 || n > 12 {
		t.Errorf("refusals are logged in %d lines:\n%s", n, target.Log())
	}
	if n := target.Metric(t, "skein_peer_refusals_total"); n < 100 {
		t.Errorf("%v refusals are counted", n)
	}
	c.WaitWhole(t, 30*time.Second)
	atMost(t, l.stop(t), 3*time.Second)
}

func mustView(t *testing.T, b *harness.Broker) harness.ClusterView {
	t.Helper()
	view, err := b.Cluster()
	if err != nil {
		t.Fatal(err)
	}
	return view
}

// generations tells who leads what, by version.
func generations(t *testing.T, c *harness.Cluster) string {
	var b strings.Builder
	for _, r := range mustView(t, c.Broker(0)).Ranges {
		fmt.Fprintln(&b, r.Generation.Start, r.Generation.Version, r.Generation.Leader)
	}
	return b.String()
}

// attacker is somebody who can reach the ports between the brokers of broker 0.
type attacker struct {
	t            *testing.T
	gossip, data string
	view         harness.ClusterView
	conns        []net.Conn
}

func (a *attacker) close() {
	for _, c := range a.conns {
		_ = c.Close()
	}
}

func (a *attacker) dial(addr string) net.Conn {
	a.t.Helper()
	c, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		a.t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	a.conns = append(a.conns, c)
	return c
}

// hello is one of the broker of that ordinal, or of nobody.
func (a *attacker) hello(ordinal int, change map[string]any) []byte {
	broker := map[string]any{"ordinal": ordinal, "host": "10.9.9.9", "disk": uuid.New(), "run": uuid.New(), "start": 7, "size": 3, "epoch": 1}
	if ordinal < len(a.view.Brokers) {
		broker["disk"], broker["run"] = a.view.Brokers[ordinal].Disk, a.view.Brokers[ordinal].Run
	}
	h := map[string]any{"cluster": a.view.ClusterID, "lowest": 1, "highest": topology.LatestLevel + 1, "broker": broker, "to": 0, "purpose": "replication"}
	for k, v := range change {
		if _, of := broker[k]; of {
			broker[k] = v
		} else {
			h[k] = v
		}
	}
	b, err := json.Marshal(h)
	if err != nil {
		a.t.Fatal(err)
	}
	return b
}

func frame(kind byte, payload []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload)))
	sum := crc32.Checksum(append(append(bytes.Clone(b), kind), payload...), crc32.MakeTable(crc32.Castagnoli))
	b = binary.BigEndian.AppendUint32(b, sum)
	return append(append(b, kind), payload...)
}

// sayOnData says a hello on the data port and returns what comes back, if anything.
func (a *attacker) sayOnData(h []byte) (net.Conn, string) {
	c := a.dial(a.data)
	_, _ = c.Write(append([]byte("skein/da"), frame(0, h)...))
	b := make([]byte, 64<<10)
	n, _ := c.Read(b)
	return c, string(b[:n])
}

// sayOnGossip posts to the gossip port over a connection of its own.
func (a *attacker) sayOnGossip(path string, body []byte) (int, string) {
	tr := &http2.Transport{AllowHTTP: true}
	cc, err := tr.NewClientConn(a.dial(a.gossip))
	if err != nil {
		return 0, err.Error()
	}
	r, err := http.NewRequest(http.MethodPost, "http://peer"+path, bytes.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	resp, err := cc.RoundTrip(r)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	return resp.StatusCode, string(answer)
}

func (a *attacker) rubbish() {
	for _, b := range [][]byte{
		[]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), bytes.Repeat([]byte{0}, 100000), bytes.Repeat([]byte{0xff, 3}, 50000),
		[]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"), append([]byte("skein/da"), 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0),
		append([]byte("skein/da"), frame(7, []byte("{}"))...), []byte("skein/"), []byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff"),
	} {
		for _, addr := range []string{a.gossip, a.data} {
			_, _ = a.dial(addr).Write(b)
		}
	}
}

func (a *attacker) hellos() {
	for name, tc := range map[string]struct {
		hello  []byte
		reason string
	}{
		"another cluster":   {a.hello(1, map[string]any{"cluster": uuid.New()}), "cluster"},
		"a version to come": {a.hello(1, map[string]any{"lowest": 100, "highest": 101}), "version"},
		"no version":        {a.hello(1, map[string]any{"lowest": 0, "highest": 0}), "malformed"},
		"this very broker":  {a.hello(0, nil), "ordinal"},
		"to another":        {a.hello(1, map[string]any{"to": 2}), "ordinal"},
		"no run":            {a.hello(1, map[string]any{"run": uuid.Nil}), "malformed"},
		"deep":              {bytes.Repeat([]byte("["), 20000), "malformed"},
	} {
		if _, answer := a.sayOnData(tc.hello); !strings.Contains(answer, `"refused":"`+tc.reason) {
			a.t.Errorf("%s on the data port: %.300q", name, answer)
		}
		status, answer := a.sayOnGossip("/v1/interbroker/hello", tc.hello)
		if status/100 != 4 || !strings.Contains(answer, `"reason":"`+tc.reason) {
			a.t.Errorf("%s on the gossip port: %d %.300s", name, status, answer)
		}
	}
	if status, answer := a.sayOnGossip("/v1/interbroker/ownership/propose", []byte("{}")); status != http.StatusForbidden {
		a.t.Errorf("without a hello: %d %s", status, answer)
	}
}

// impostor is a second broker 1, with another disk or a copy of it.
func (a *attacker) impostor() {
	for i := range 10 {
		change := map[string]any{"run": uuid.New(), "start": 1000 + i}
		if i%2 == 0 {
			change["disk"] = uuid.New()
		}
		if _, answer := a.sayOnData(a.hello(1, change)); !strings.Contains(answer, `"refused":"twice"`) {
			a.t.Errorf("data port: %.300q", answer)
		}
		if status, answer := a.sayOnGossip("/v1/interbroker/hello", a.hello(1, change)); status != http.StatusForbidden || !strings.Contains(answer, "two brokers") {
			a.t.Errorf("gossip port: %d %s", status, answer)
		}
	}
}

// checksums sends frames that are almost right under the name of a broker that does not exist: who speaks for one that is up
// is trusted with its connections.
func (a *attacker) checksums() {
	for range 50 {
		c, _ := a.sayOnData(a.hello(2000, map[string]any{"purpose": "streaming"}))
		bad := frame(1, bytes.Repeat([]byte("x"), 200<<10))
		bad[len(bad)-1] ^= 1
		_, _ = c.Write(bad)
	}
}

// neverReads asks for much and reads nothing.
func (a *attacker) neverReads() {
	for range 20 {
		c, _ := a.sayOnData(a.hello(2001, map[string]any{"purpose": "streaming"}))
		_ = c.(*net.TCPConn).SetReadBuffer(4096)
		ask := fmt.Sprintf(`{"topic":{"log":{"topic":%q,"partition":0}},"from":0,"to":1000000,"maxBytes":4194304}`, uuid.New())
		for i := range 2000 {
			_ = c.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
			if _, err := c.Write(frame(1, append(binary.BigEndian.AppendUint64(nil, uint64(i)), ask...))); err != nil {
				break
			}
		}
	}
}

func (a *attacker) crowd() {
	for i := range 3000 {
		addr, first := a.data, append([]byte("skein/da"), 0, 0, 0x7f, 0xff)
		if i%2 == 0 {
			addr, first = a.gossip, []byte("PRI * HTTP/2.0\r\n\r\nSM")
		}
		_, _ = a.dial(addr).Write(first)
	}
}

// bodies are large and deep messages of one who has said hello.
func (a *attacker) bodies() {
	tr := &http2.Transport{AllowHTTP: true}
	cc, err := tr.NewClientConn(a.dial(a.gossip))
	if err != nil {
		a.t.Fatal(err)
	}
	post := func(path string, body io.Reader) (int, string) {
		r, err := http.NewRequest(http.MethodPost, "http://peer"+path, body)
		if err != nil {
			a.t.Fatal(err)
		}
		resp, err := cc.RoundTrip(r)
		if err != nil {
			return 0, err.Error()
		}
		defer resp.Body.Close()
		answer, _ := io.ReadAll(io.LimitReader(resp.Body, 4096))
		return resp.StatusCode, string(answer)
	}
	if status, answer := post("/v1/interbroker/hello", bytes.NewReader(a.hello(2002, nil))); status != http.StatusOK {
		a.t.Fatalf("%d %s", status, answer)
	}
	for _, path := range []string{"ownership/propose", "ownership/commit", "ownership/copy", "ownership/digest", "ownership/step-down", "up", "consumers/register", "call/topics/learn", "call/none"} {
		for name, body := range map[string]string{
			"deep": strings.Repeat(`{"gen":`, 200000), "wide": `{"closing":[` + strings.Repeat("{},", 300000) + `{}]}`, "numbers": `{"ballot":{"round":1e999}}`, "empty": "", "null": "null",
		} {
			if status, answer := post("/v1/interbroker/"+path, strings.NewReader(body)); status == 0 || status == http.StatusInternalServerError && !strings.Contains(answer, "detail") {
				a.t.Errorf("%s to %s: %d %.200s", name, path, status, answer)
			}
		}
	}
	if status, _ := post("/v1/interbroker/ownership/propose", io.LimitReader(zeros{}, 100<<20)); status == http.StatusOK {
		a.t.Error("a body of 100 MiB is taken")
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// forwarded sets the header that marks requests of other brokers.
func (a *attacker) forwarded(b *harness.Broker) {
	for i := range 20 {
		b.Must(a.t, 200, "POST", harness.ProducePort, "/v1/topic/marks/messages?partitionKey="+fmt.Sprint(i), "v", "Skein-Forwarded", "1")
	}
	b.Must(a.t, 400, "GET", harness.AdminPort, "/v1/topic/marks/partitions/0/records?offset=0", "", "Skein-Forwarded", "2")
}
