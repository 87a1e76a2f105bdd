//lint:file-ignore SA1019 pings and connections one by one need golang.org/x/net/http2 (docs/internals/dependencies.md)

package interbroker

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// dialGossip is an HTTP/2 connection to a broker of somebody who has said nothing yet.
func dialGossip(t *testing.T, a *node) *clientConn {
	t.Helper()
	nc, err := net.Dial("tcp", a.GossipAddr())
	if err != nil {
		t.Fatal(err)
	}
	c := newWatchedConn(nc)
	t.Cleanup(func() { _ = c.Close() })
	cc, err := a.peers.hello.transport.NewClientConn(c)
	if err != nil {
		t.Fatal(err)
	}
	return &clientConn{cc: cc, nc: c}
}

func sayHello(t *testing.T, c *clientConn, h hello) (int, string) {
	t.Helper()
	body, err := json.Marshal(h)
	if err != nil {
		t.Fatal(err)
	}
	status, answer, err := c.exchange(t.Context(), http.MethodPost, pathHello, body, maxHello)
	if err != nil {
		t.Fatal(err)
	}
	return status, string(answer)
}

func refusals(t *testing.T, n *node, reason string) float64 {
	return sum(t, n.reg, "skein_peer_refusals_total", "us", reason)
}

// Thousands of connections that say nothing take little memory, and keep no peer away.
func TestACrowdOfStrangers(t *testing.T) {
	integration.Test(t)
	w := newWorld(t, 2)
	h := newDataRecorder()
	data := setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }}
	a := w.start(0, data)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	var crowd []net.Conn
	defer func() {
		for _, c := range crowd {
			_ = c.Close()
		}
	}()
	for i := range 1500 {
		addr := a.DataAddr()
		if i%2 == 0 {
			addr = a.GossipAddr()
		}
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		crowd = append(crowd, nc)
		if i%2 == 1 { // a hello that promises to be long, and never comes
			_, _ = nc.Write(append([]byte(dataMagic), 0, 0, 0x7f, 0xff, 1, 2, 3, 4, kindHello))
		}
	}
	open := func() int {
		a.accepted.mu.Lock()
		defer a.accepted.mu.Unlock()
		return len(a.accepted.conns)
	}
	eventually(t, "the crowd to be thinned", func() bool {
		return open() <= maxStrangers+1 && refusals(t, a, reasonCrowd) >= 1500-maxStrangers-1
	})
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapInuse) - int64(before.HeapInuse); grown > 32<<20 {
		t.Errorf("%d connections without a hello hold %d MiB", open(), grown>>20)
	}
	b := w.start(1, data)
	w.together(a, b)
	eventually(t, "data connections", func() bool { return h.open(a.run) >= 1 && h.open(b.run) >= 1 })
}

// What is not a broker is cut, counted and logged once, on either port.
func TestRubbishIsCountedAndLoggedOnce(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	w := newWorld(t, 1)
	w.cfg = confWith(w.cfg, 10*time.Millisecond, 200*time.Millisecond) // a hello has five times as long
	a := w.start(0, setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, newDataRecorder()) }})
	count := 0
	for name, tc := range map[string]struct{ gossip, data []byte }{
		"HTTP/1.1": {[]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")},
		"TLS":      {[]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 and so on"), []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 and so on")},
		"noise":    {bytes.Repeat([]byte{0xa5, 0, 0xff}, 1000), bytes.Repeat([]byte{0xa5, 0, 0xff}, 1000)},
		"half":     {[]byte("PRI * HTTP/2.0"), []byte(dataMagic)}, // and then silence: cut when patience ends
		"a huge length": {[]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\x00\x00\x00\x00\x00\x00"),
			append([]byte(dataMagic), 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, kindHello)},
		"a deep hello": {nil, appendFrame([]byte(dataMagic), kindHello, bytes.Repeat([]byte("["), 20000))},
	} {
		for addr, b := range map[string][]byte{a.GossipAddr(): tc.gossip, a.DataAddr(): tc.data} {
			if b == nil {
				continue
			}
			nc, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			_ = nc.SetDeadline(time.Now().Add(patience))
			_, _ = nc.Write(b)
			var e net.Error
			if _, err := io.Copy(io.Discard, nc); errors.As(err, &e) && e.Timeout() {
				t.Errorf("%s at %s: the connection is not cut", name, addr)
			}
			_ = nc.Close()
			count++
		}
	}
	eventually(t, "the count", func() bool { return refusals(t, a, reasonMalformed) == float64(count) })
	if got := a.log.count("peer rejected"); got != 1 {
		t.Errorf("logged %d times:\n%s", got, a.log.b.String())
	}
}

// A probe that connects and says nothing, as those of Kubernetes, is nothing to tell about.
func TestAProbeIsNoRefusal(t *testing.T) {
	w := newWorld(t, 1)
	a := w.start(0, setup{})
	for _, addr := range []string{a.GossipAddr(), a.DataAddr()} {
		nc, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_ = nc.Close()
	}
	a.stop()
	if got := a.log.count("peer rejected"); got != 0 {
		t.Errorf("%s", a.log.b.String())
	}
}

// Whoever is in no list of brokers is logged as one, whatever ordinals it names.
func TestStrangersDoNotFillTheLog(t *testing.T) {
	w := newWorld(t, 1)
	cluster := uuid.New()
	a := w.start(0, setup{info: func(b *topology.BrokerInfo) { b.Cluster = cluster }})
	for i := range 100 {
		h := strangerHello()
		h.Broker.Ordinal, h.Cluster = topology.Ordinal(i+1), uuid.New()
		if status, answer := sayHello(t, dialGossip(t, a), h); status != http.StatusForbidden || !strings.Contains(answer, reasonCluster) {
			t.Fatalf("%d %s", status, answer)
		}
	}
	if got := refusals(t, a, reasonCluster); got != 100 {
		t.Errorf("%v refusals are counted", got)
	}
	if got := a.log.count("peer rejected"); got != 1 {
		t.Errorf("logged %d times", got)
	}
}

// A connection has one hello: it cannot become that of another broker, and many at a time are not read.
func TestOneHelloOfAConnection(t *testing.T) {
	w := newWorld(t, 1)
	a := w.start(0, setup{})
	c := dialGossip(t, a)
	if status, answer := sayHello(t, c, strangerHello()); status != http.StatusOK {
		t.Fatalf("%d %s", status, answer)
	}
	other := strangerHello()
	other.Broker.Ordinal = 3
	if status, answer := sayHello(t, c, other); status != http.StatusBadRequest || !strings.Contains(answer, "duplicate hello") {
		t.Errorf("a second hello: %d %s", status, answer)
	}
	eventually(t, "the connection to be cut", func() bool { return !c.usable() })
}

// A refused connection does not stay, and a peer has no more than a few.
func TestConnectionsOfAPeerAreBounded(t *testing.T) {
	w := newWorld(t, 1)
	a := w.start(0, setup{})
	refused := strangerHello()
	refused.To = 9
	c := dialGossip(t, a)
	if status, _ := sayHello(t, c, refused); status != http.StatusForbidden {
		t.Fatal(status)
	}
	eventually(t, "the refused one to be cut", func() bool { return !c.usable() })
	h := strangerHello()
	nc, _ := net.Pipe()
	slow := &inbound{nc: &accepted{Conn: nc}} // cut, but its goroutine has not noticed
	slow.peer.Store(&h.Broker)
	a.accepted.mu.Lock()
	a.accepted.gossip[slow] = struct{}{}
	a.accepted.mu.Unlock()
	var list []*clientConn
	for range 3 * maxInbound {
		c := dialGossip(t, a)
		if status, _ := sayHello(t, c, h); status != http.StatusOK {
			t.Fatal(status)
		}
		list = append(list, c)
	}
	eventually(t, "the bound", func() bool {
		a.accepted.mu.Lock()
		defer a.accepted.mu.Unlock()
		return len(a.accepted.gossip) == maxInbound+1 // with the slow one
	})
	if !list[len(list)-1].usable() {
		t.Error("the newest one was cut")
	}
}

// A second broker with an ordinal that is up is refused, and the one that is up notices nothing.
func TestASecondBrokerOfAnOrdinal(t *testing.T) {
	w := newWorld(t, 2)
	h := newDataRecorder()
	data := setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }}
	a, b := w.start(0, data), w.start(1, data)
	w.together(a, b)
	eventually(t, "data connections", func() bool { return h.open(b.run) == 2 && h.open(a.run) == 2 })
	conns := len(h.all())
	for i := range 3 {
		second := strangerHello()
		second.Broker = topology.BrokerInfo{Ordinal: 1, Host: "10.0.0.9", Disk: uuid.New(), Run: uuid.New(), Start: 99}
		if i == 2 { // O12: a copy of the disk
			second.Broker.Disk = diskOf(1)
		}
		if status, answer := sayHello(t, dialGossip(t, a), second); status != http.StatusForbidden || !strings.Contains(answer, reasonTwice) {
			t.Errorf("gossip port: %d %s", status, answer)
		}
		nc := rawData(t, a, hello{}, false)
		if err := writeHello(nc, second); err != nil {
			t.Fatal(err)
		}
		if got, err := readHello(newHelloReader(nc)); err != nil || got.Refused != reasonTwice || !strings.Contains(got.Detail, b.run.String()) {
			t.Errorf("data port: %+v, %v", got, err)
		}
	}
	if got := a.log.count("two brokers have this ordinal"); got != 1 {
		t.Errorf("logged %d times:\n%s", got, a.log.b.String())
	}
	if got := refusals(t, a, reasonTwice); got != 6 {
		t.Errorf("%v are counted", got)
	}
	if got := a.events.all(); len(got) != 1 || len(h.all()) != conns || !a.IsHostUp(1) {
		t.Errorf("the broker that is up was taken for gone: %v, %d connections", got, len(h.all())-conns)
	}
}

// One that came first, while the right one was away, is cut when that is there.
func TestTheListOfBrokersSaysWhoAnOrdinalIs(t *testing.T) {
	w := newWorld(t, 2)
	h := newDataRecorder()
	data := setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }}
	a := w.start(0, data)
	second := strangerHello()
	second.Broker = topology.BrokerInfo{Ordinal: 1, Disk: uuid.New(), Run: uuid.New(), Start: 99}
	c := dialGossip(t, a)
	if status, answer := sayHello(t, c, second); status != http.StatusOK {
		t.Fatalf("%d %s", status, answer)
	}
	rawData(t, a, second, true)
	eventually(t, "the second one's data connection", func() bool { return h.open(second.Broker.Run) == 1 })
	b := w.start(1, data)
	w.together(a, b)
	eventually(t, "the second one to be cut", func() bool { return !c.usable() && h.open(second.Broker.Run) == 0 })
	eventually(t, "data connections", func() bool { return h.open(b.run) == 2 })
}

// A flood of frames with wrong checksums, under the name of a peer, costs connections and one line of the log.
func TestAFloodOfBrokenFrames(t *testing.T) {
	w := newWorld(t, 2)
	h := newDataRecorder()
	data := setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }}
	a, b := w.start(0, data), w.start(1, data)
	w.together(a, b)
	peer := strangerHello()
	peer.Broker = b.self()
	frame := appendFrame(nil, 3, bytes.Repeat([]byte("x"), 300<<10))
	frame[len(frame)-1] ^= 1
	// The peer makes its own connection again meanwhile, which ends the one of the flood, so some count for nothing.
	eventually(t, "the flood", func() bool {
		nc := rawData(t, a, peer, true)
		for range 4 {
			_, _ = nc.Write(frame)
		}
		return sum(t, a.reg, "skein_peer_broken_frames_total", "replication") >= 10
	})
	if got := a.log.count("malformed frame; closing"); got != 1 {
		t.Errorf("logged %d times", got)
	}
	eventually(t, "the peer's own connection", func() bool { return h.open(b.run) == 2 && a.IsHostUp(1) })
	if h.frames > 0 {
		t.Errorf("%d frames reached the handler", h.frames)
	}
}

// Questions that make no sense cut their connection; many of them are one line of the log.
func TestMalformedQuestions(t *testing.T) {
	w := newWorld(t, 1)
	a := w.start(0, setup{})
	hi := strangerHello()
	hi.Purpose = Streaming.String()
	for i, payload := range []string{"", "12345678", "12345678[]", `12345678{"from":-1}`, `12345678{"from":5,"to":1}`, "12345678" + strings.Repeat("[", 70000)} {
		nc := rawData(t, a, hi, true)
		if _, err := nc.Write(appendFrame(nil, kindStreamAsk, []byte(payload))); err != nil {
			t.Fatal(err)
		}
		var e net.Error
		if _, err := io.Copy(io.Discard, nc); errors.As(err, &e) && e.Timeout() {
			t.Errorf("%.30q: the connection is not cut", payload)
		}
		if got := sum(t, a.reg, "skein_peer_broken_frames_total", "streaming"); got != float64(i+1) {
			t.Errorf("%.30q: %v are counted", payload, got)
		}
	}
	if got := a.log.count("closing the streaming connection"); got != 1 {
		t.Errorf("logged %d times", got)
	}
}

// A message of countless empty values, which would take a hundred times its size, is refused before it is decoded; and a
// body whose sender is slow is given up.
func TestWideMessages(t *testing.T) {
	for name, body := range map[string]string{
		"objects": `{"closing":[` + strings.Repeat("{},", 200000) + `{}]}`,
		"nulls":   `{"closing":[` + strings.Repeat("null,", 200000) + `null]}`,
	} {
		if _, err := decodePropose([]byte(body)); !errors.Is(err, errMessage) {
			t.Errorf("%s: %v", name, err)
		}
	}
	d := topology.Decision{Closes: []topology.GenerationID{{}}, Cluster: uuid.New(), Tx: uuid.New()}
	for i := range 50000 {
		d.Ends = append(d.Ends, topology.LogEnd{Log: topology.LogID{Topic: uuid.New(), Partition: topology.Partition(i)}})
	}
	body, err := json.Marshal(acceptMessage(topology.Accept{Closing: make([]topology.Generation, 1), Decision: d}))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := decodePropose(body); err != nil {
		t.Errorf("a decision about 50000 logs, %d bytes: %v", len(body), err)
	}
	for _, n := range []int{0, 1, 511, 512, 70000, 1 << 20} {
		b, err := readBounded(bytes.NewReader(make([]byte, n)), -1, n)
		if err != nil || len(b) != n || cap(b) > max(64<<10, n+n/4+1024) {
			t.Errorf("%d bytes: %d, capacity %d, %v", n, len(b), cap(b), err)
		}
		if _, err := readBounded(bytes.NewReader(make([]byte, n+1)), -1, n); !errors.Is(err, topology.ErrTooLarge) {
			t.Errorf("%d bytes: %v", n+1, err)
		}
	}
}

// Hellos that say much are bounded, wherever they say it.
func TestLongHellos(t *testing.T) {
	w := newWorld(t, 1)
	a := w.start(0, setup{})
	for name, body := range map[string]string{
		"too long":          `{"detail":"` + strings.Repeat("x", maxHello) + `"}`,
		"many features":     `{"lowest":1,"highest":2,"features":[` + strings.Repeat(`"",`, 300000) + `""]}`,
		"deep":              strings.Repeat(`{"digest":`, 60000),
		"a negative number": `{"lowest":1,"highest":2,"broker":{"ordinal":-5,"run":"` + uuid.NewString() + `"}}`,
		"a huge number":     `{"lowest":1,"highest":2,"broker":{"ordinal":1e300}}`,
	} {
		c := dialGossip(t, a)
		status, answer, err := c.exchange(t.Context(), http.MethodPost, pathHello, []byte(body), maxHello)
		if err == nil && (status != http.StatusBadRequest || !strings.Contains(string(answer), reasonMalformed)) {
			t.Errorf("%s: %d %.200s", name, status, answer)
		}
	}
	if got := fmt.Sprint(refusals(t, a, reasonMalformed)); got != "5" {
		t.Errorf("%s are counted", got)
	}
}
