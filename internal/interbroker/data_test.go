package interbroker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
)

func confWith(c conf.GossipConfig, heartbeat, failure time.Duration) conf.GossipConfig {
	c.HeartbeatInterval, c.FailureTimeout = heartbeat, failure
	return c
}

// dataRecorder is a DataHandler that checks the order of its calls.
type dataRecorder struct {
	frame func(c Conn, kind byte, payload []byte)

	mu     sync.Mutex
	conns  map[Conn]bool // false: disconnected
	list   []Conn        // in the order of Connected
	faults []string
	frames int
}

func newDataRecorder() *dataRecorder { return &dataRecorder{conns: map[Conn]bool{}} }

func (r *dataRecorder) Connected(c Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.conns[c]; known {
		r.faults = append(r.faults, "connected twice")
	}
	for other, open := range r.conns {
		if open && other.Peer() == c.Peer() && other.Dialed() == c.Dialed() {
			r.faults = append(r.faults, "connected before the connection before it was gone")
		}
	}
	r.conns[c] = true
	r.list = append(r.list, c)
}

func (r *dataRecorder) Frame(c Conn, kind byte, payload []byte) {
	r.mu.Lock()
	r.frames++
	if !r.conns[c] {
		r.faults = append(r.faults, "a frame of a connection that is not connected")
	}
	r.mu.Unlock()
	if r.frame != nil {
		r.frame(c, kind, payload)
	}
}

func (r *dataRecorder) Disconnected(c Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.conns[c] {
		r.faults = append(r.faults, "disconnected without being connected")
	}
	r.conns[c] = false
}

func (r *dataRecorder) all() []Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]Conn(nil), r.list...)
}

func (r *dataRecorder) open(run uuid.UUID) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c, open := range r.conns {
		if open && c.(*dataConn).info.Run == run {
			n++
		}
	}
	return n
}

func (r *dataRecorder) check(t *testing.T) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.faults {
		t.Error(f)
	}
}

// queuedBytes returns how many bytes wait to be sent on c.
func queuedBytes(c Conn) int64 {
	conn := c.(*dataConn)
	conn.mu.Lock()
	defer conn.mu.Unlock()
	return conn.queued
}

// releases counts the calls of the release functions of frames.
type releases struct {
	mu    sync.Mutex
	calls []int
}

func (r *releases) one() func() {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := len(r.calls)
	r.calls = append(r.calls, 0)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.calls[i]++
	}
}

func (r *releases) done() (all bool, twice int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all = true
	for _, n := range r.calls {
		all = all && n > 0
		if n > 1 {
			twice++
		}
	}
	return all, twice
}

func (r *releases) check(t *testing.T) {
	t.Helper()
	eventually(t, "release of each frame", func() bool { all, _ := r.done(); return all })
	if _, twice := r.done(); twice > 0 {
		t.Errorf("%d frames were released more than once", twice)
	}
}

// dialed waits for the connection of a purpose.
func dialed(t *testing.T, n *node, to topology.Ordinal, p Purpose) Conn {
	t.Helper()
	var c Conn
	eventually(t, "data connection", func() (ok bool) {
		c, ok = n.peers.dataConnection(t.Context(), to, p)
		return ok
	})
	return c
}

// Frames of all sizes come whole, in order for each sender, from several senders at once, both ways.
func TestFramesComeWholeAndInOrder(t *testing.T) {
	const senders, each = 4, 150
	w := newWorld(t, 2)
	var got [senders][]uint32
	var bad atomic.Int64
	h := newDataRecorder()
	h.frame = func(_ Conn, kind byte, payload []byte) {
		seq := binary.BigEndian.Uint32(payload)
		if !bytes.Equal(payload[4:], bytes.Repeat([]byte{byte(seq)}, len(payload)-4)) {
			bad.Add(1)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		got[kind-1] = append(got[kind-1], seq)
	}
	a := w.start(0, setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<30, newDataRecorder()) }})
	b := w.start(1, setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<30, h) }})
	w.together(a, b)
	c := dialed(t, a, 1, Replication)
	if c.Peer() != 1 || !c.Dialed() || c.(*dataConn).info.Run != b.run {
		t.Errorf("connection to %d, dialed %v, of %+v", c.Peer(), c.Dialed(), c.(*dataConn).info)
	}
	var rel releases
	var all sync.WaitGroup
	for s := range senders {
		all.Go(func() {
			rnd := rand.New(rand.NewPCG(1, uint64(s)))
			for i := range uint32(each) {
				size := []int{0, 3, 500, 513, 4 << 10, readBuffer - frameHeader - 4, readBuffer, 3 << 20}[rnd.IntN(8)]
				if size > 1<<20 && i%10 != 0 {
					size = 100
				}
				bufs := [][]byte{binary.BigEndian.AppendUint32(nil, i)}
				body := bytes.Repeat([]byte{byte(i)}, size)
				for len(body) > 0 { // in pieces
					n := 1 + rnd.IntN(len(body))
					bufs, body = append(bufs, body[:n]), body[n:]
				}
				send := c.Send
				if s%2 == 1 {
					send = c.Queue
				}
				if err := send(byte(s+1), bufs, rel.one()); err != nil {
					t.Errorf("send: %v", err)
				}
				if s%2 == 1 && (i%3 == 0 || i == each-1) {
					c.Flush()
				}
			}
		})
	}
	all.Wait()
	eventually(t, "all frames", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return h.frames == senders*each })
	rel.check(t)
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range got {
		for i, seq := range got[s] {
			if int(seq) != i {
				t.Fatalf("sender %d: frame %d came in place %d", s, seq, i)
			}
		}
	}
	if bad.Load() > 0 {
		t.Errorf("%d frames came damaged", bad.Load())
	}
	eventually(t, "an empty queue", func() bool { return queuedBytes(c) == 0 && sum(t, a.reg, "skein_peer_queued_bytes") == 0 })
	if n := sum(t, a.reg, "skein_peer_writes_total", "replication"); n >= senders*each {
		t.Errorf("%v writes for %d frames: they are not gathered", n, senders*each)
	}
	if err := c.Send(1, [][]byte{make([]byte, 65<<20)}, rel.one()); !errors.Is(err, topology.ErrTooLarge) {
		t.Errorf("a frame above the bound: %v", err)
	}
	rel.check(t)
}

func TestKeptPayloadSurvivesLaterFrames(t *testing.T) {
	large := func(b byte) []byte { return bytes.Repeat([]byte{b}, readBuffer) }
	wire := appendFrame(appendFrame(appendFrame(nil, 1, large(1)), 1, large(2)), 1, []byte("small"))
	c := &dataConn{in: newFrameReader(bytes.NewReader(wire), 1<<20)}
	_, kept, _ := c.in.next()
	defer c.KeepPayload()()
	if _, next, _ := c.in.next(); !bytes.Equal(next, large(2)) || !bytes.Equal(kept, large(1)) {
		t.Error("the next frame reused the kept buffer")
	}
	if _, small, _ := c.in.next(); string(small) != "small" || c.KeepPayload() != nil {
		t.Error("a payload in the read buffer must not be kept")
	}
}

// A peer that does not read costs a bound of memory, and nobody waits for it. All is released when the connection goes.
func TestAPeerThatDoesNotRead(t *testing.T) {
	integration.Test(t)
	for _, tc := range []struct {
		name string
		end  func(c Conn, a, b *node)
	}{
		{"closed here", func(c Conn, _, _ *node) { c.Close(); c.Close() }},
		{"closed there", func(_ Conn, _, b *node) { b.stop() }},
		{"stopped here", func(_ Conn, a, _ *node) { a.stop() }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const bound, size = 1 << 20, 64 << 10
			w := newWorld(t, 2)
			stuck := make(chan struct{})
			h := newDataRecorder()
			h.frame = func(c Conn, _ byte, _ []byte) { <-stuck }
			free := sync.OnceFunc(func() { close(stuck) })
			t.Cleanup(free)
			sender := newDataRecorder()
			a := w.start(0, setup{before: func(g *gossiper) { g.HandleData(Forwarding, bound, sender) }})
			b := w.start(1, setup{before: func(g *gossiper) { g.HandleData(Forwarding, bound, h) }})
			w.together(a, b)
			c := dialed(t, a, 1, Forwarding)
			var rel releases
			payload := [][]byte{make([]byte, size)}
			full := 0
			eventually(t, "a full queue", func() bool {
				if err := c.Queue(1, payload, rel.one()); errors.Is(err, ErrQueueFull) {
					full++
				} else if err != nil {
					t.Fatal(err)
				}
				if full%2 == 0 {
					c.Flush() // it does not wait either
				}
				if q := queuedBytes(c); q > bound {
					t.Fatalf("%d bytes wait, the bound is %d", q, bound)
				}
				return full > 50
			})
			if !a.IsHostUp(1) {
				t.Error("a full queue made the peer look down")
			}
			if tc.name != "closed here" {
				go func() { time.Sleep(50 * time.Millisecond); free() }() // its Close waits for the handler
			}
			tc.end(c, a, b)
			eventually(t, "an error", func() bool { return errors.Is(c.Send(1, payload, rel.one()), ErrConnClosed) })
			rel.check(t)
			free()
			a.stop()
			b.stop()
			sender.check(t)
			h.check(t)
			if got := sum(t, a.reg, "skein_peer_queued_bytes"); got != 0 {
				t.Errorf("the metric says %v bytes wait", got)
			}
		})
	}
}

// What Flush cannot write at once goes later, whole and in order, while nobody calls Flush any more.
func TestFlushLeavesTheRestToTheWriter(t *testing.T) {
	const frames, size = 40, 300 << 10
	w := newWorld(t, 2)
	stuck := make(chan struct{})
	free := sync.OnceFunc(func() { close(stuck) })
	t.Cleanup(free)
	h := newDataRecorder()
	var got []byte
	h.frame = func(_ Conn, _ byte, payload []byte) {
		<-stuck
		if len(payload) != size || bytes.Count(payload, payload[:1]) != size {
			t.Errorf("frame %d is damaged", len(got))
		}
		got = append(got, payload[0])
	}
	nodes := w.startAll(setup{before: func(g *gossiper) { g.HandleData(Replication, 64<<20, h) }})
	c := dialed(t, nodes[0], 1, Replication)
	var rel releases
	for i := range frames {
		if err := c.Queue(1, [][]byte{bytes.Repeat([]byte{byte(i)}, size)}, rel.one()); err != nil {
			t.Fatal(err)
		}
		c.Flush()
	}
	if queuedBytes(c) == 0 {
		t.Fatal("the connection takes all at once: the test shows nothing")
	}
	free()
	eventually(t, "all frames", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return h.frames == frames && queuedBytes(c) == 0 })
	rel.check(t)
	nodes[0].stop()
	nodes[1].stop()
	for i, b := range got {
		if int(b) != i {
			t.Fatalf("frame %d came in place %d", b, i)
		}
	}
}

// A frame that is larger than the bound goes when nothing else waits.
func TestAFrameAboveTheBoundGoesAlone(t *testing.T) {
	w := newWorld(t, 2)
	h := newDataRecorder()
	nodes := w.startAll(setup{before: func(g *gossiper) { g.HandleData(Replication, 100, h) }})
	if err := dialed(t, nodes[0], 1, Replication).Send(1, [][]byte{make([]byte, 10000)}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the frame", func() bool { h.mu.Lock(); defer h.mu.Unlock(); return h.frames == 1 })
}

// After a reset the connection is made again while the peer stays up; none of the old one's frames come late.
func TestADataConnectionIsMadeAgain(t *testing.T) {
	w := newWorld(t, 2)
	h := newDataRecorder()
	nodes := w.startAll(setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }})
	for round := range 5 {
		c := dialed(t, nodes[0], 1, Replication)
		for range 50 {
			_ = c.Send(1, [][]byte{make([]byte, 1000)}, nil)
		}
		if round%2 == 0 {
			c.Close()
		} else {
			w.faults.cut(func(f *faultyConn) bool { return f.from == w.hosts[0] && f.to == nodes[1].DataAddr() })
		}
		eventually(t, "another connection", func() bool {
			again, ok := nodes[0].peers.dataConnection(t.Context(), 1, Replication)
			return ok && again != c
		})
	}
	for _, n := range nodes {
		if got := n.events.all(); len(got) != 1 {
			t.Errorf("callbacks of broker %d: %v", n.me, got)
		}
	}
	nodes[0].stop()
	nodes[1].stop()
	h.check(t)
	for c, open := range h.conns {
		if open {
			t.Errorf("connection to %d was not ended", c.Peer())
		}
	}
}

// rawData is a data connection of a broker that does not exist.
func rawData(t *testing.T, a *node, h hello, run bool) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", a.DataAddr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(patience))
	if !run {
		return nc
	}
	if err := writeHello(nc, h); err != nil {
		t.Fatal(err)
	}
	if got, err := readHello(newFrameReader(nc, maxHello)); err != nil || got.Refused != "" {
		t.Fatalf("hello %+v, %v", got, err)
	}
	return nc
}

func strangerHello() hello {
	return hello{Lowest: lowestVersion, Highest: highestVersion, Purpose: "replication", Broker: topology.BrokerInfo{Ordinal: 5, Run: uuid.New(), Disk: uuid.New()}}
}

// What is no frame cuts the connection and reaches no handler.
func TestMalformedFramesCutTheConnection(t *testing.T) {
	w := newWorld(t, 1)
	h := newDataRecorder()
	a := w.start(0, setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }})
	good := appendFrame(nil, 3, []byte("payload"))
	flip := func(i int) []byte { b := bytes.Clone(good); b[i] ^= 1; return b }
	for name, b := range map[string][]byte{
		"payload":         flip(12),
		"checksum":        flip(5),
		"kind":            flip(8),
		"length":          flip(3),
		"too long":        {0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 1},
		"a second hello":  appendFrame(nil, kindHello, []byte("{}")),
		"HTTP":            []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"a frame cut off": good[:10],
	} {
		t.Run(name, func(t *testing.T) {
			nc := rawData(t, a, strangerHello(), true)
			if _, err := nc.Write(b); err != nil {
				t.Fatal(err)
			}
			_ = nc.(*net.TCPConn).CloseWrite()
			if _, err := io.ReadAll(nc); errors.Is(err, io.ErrNoProgress) {
				t.Error(err)
			}
		})
	}
	a.stop()
	h.check(t)
	if h.frames > 0 {
		t.Errorf("%d frames reached the handler", h.frames)
	}
}

func TestMalformedHellosOfTheDataPort(t *testing.T) {
	w := newWorld(t, 1)
	h := newDataRecorder()
	a := w.start(0, setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }})
	change := func(fn func(*hello)) []byte {
		var b bytes.Buffer
		h := strangerHello()
		fn(&h)
		if err := writeHello(&b, h); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	for name, tc := range map[string]struct {
		bytes  []byte
		reason string // "": the connection is cut without a word
	}{
		"magic":            {[]byte("GET / HTTP/1.1\r\n\r\n"), reasonMalformed},
		"not JSON":         {appendFrame([]byte(dataMagic), kindHello, []byte("{")), reasonMalformed},
		"kind":             {appendFrame([]byte(dataMagic), 9, []byte("{}")), reasonMalformed},
		"no run":           {change(func(h *hello) { h.Broker.Run = uuid.Nil }), reasonMalformed},
		"no purpose":       {change(func(h *hello) { h.Purpose = "x" }), reasonMalformed},
		"nobody's":         {change(func(h *hello) { h.Purpose = "forwarding" }), reasonMalformed},
		"another ordinal":  {change(func(h *hello) { h.To = 3 }), reasonOrdinal},
		"this very broker": {change(func(h *hello) { h.Broker.Ordinal = 0 }), reasonOrdinal},
		"future version":   {change(func(h *hello) { h.Lowest, h.Highest = 100, 101 }), reasonVersion},
		"cut off":          {[]byte(dataMagic + "\x00\x00"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			nc := rawData(t, a, hello{}, false)
			if _, err := nc.Write(tc.bytes); err != nil {
				t.Fatal(err)
			}
			_ = nc.(*net.TCPConn).CloseWrite()
			got, err := readHello(newFrameReader(nc, maxHello))
			if tc.reason == "" {
				if err == nil {
					t.Errorf("answer %+v", got)
				}
				return
			}
			if err != nil || got.Refused != tc.reason {
				t.Errorf("answer %+v, %v, want a refusal for %s", got, err, tc.reason)
			}
		})
	}
	if len(h.all()) > 0 {
		t.Errorf("connections: %v", h.all())
	}
}

// A second connection of a peer for one purpose ends the first one before it is announced.
func TestAPeerHasOneAcceptedConnectionOfAPurpose(t *testing.T) {
	w := newWorld(t, 1)
	h := newDataRecorder()
	a := w.start(0, setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }})
	hi := strangerHello()
	first := rawData(t, a, hi, true)
	eventually(t, "the first", func() bool { return len(h.all()) == 1 })
	if _, err := first.Write(bytes.Repeat(appendFrame(nil, 1, make([]byte, 100)), 100)); err != nil {
		t.Fatal(err)
	}
	rawData(t, a, hi, true)
	eventually(t, "the second", func() bool { return len(h.all()) == 2 })
	if h.open(hi.Broker.Run) != 1 {
		t.Error("both are open")
	}
	// O15: another run ends what is left of the one before.
	other := hi
	other.Broker.Run = uuid.New()
	other.Purpose = "streaming"
	rawData(t, a, other, true)
	eventually(t, "the end of the old run", func() bool { return h.open(hi.Broker.Run) == 0 })
	h.check(t)
}

// BenchmarkExchange measures a frame there and one back: what a round costs.
func BenchmarkExchange(b *testing.B) {
	for _, flush := range []bool{false, true} {
		b.Run(fmt.Sprintf("flush=%v", flush), func(b *testing.B) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			out, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				b.Fatal(err)
			}
			in, err := ln.Accept()
			if err != nil {
				b.Fatal(err)
			}
			_ = ln.Close()
			send := func(c Conn, payload [][]byte) {
				if !flush {
					_ = c.Send(1, payload, nil)
					return
				}
				_ = c.Queue(1, payload, nil)
				c.Flush()
			}
			got := make(chan struct{}, 1)
			there, back := newDataRecorder(), newDataRecorder()
			payload, answer := [][]byte{make([]byte, 4<<10)}, [][]byte{make([]byte, 20)}
			there.frame = func(c Conn, _ byte, _ []byte) { send(c, answer) }
			back.frame = func(Conn, byte, []byte) { got <- struct{}{} }
			open := func(nc net.Conn, h DataHandler) *dataConn {
				return newDataConn(nc, newFrameReader(nc, 64<<20), topology.BrokerInfo{}, Replication, true, dataEndpoint{handler: h, max: 1 << 30, metrics: newMetrics(nil).purposes[Replication]}, 64<<20)
			}
			from, to := open(out, back), open(in, there)
			var all sync.WaitGroup
			all.Go(func() { _ = from.run(func() {}) })
			all.Go(func() { _ = to.run(func() {}) })
			b.ReportAllocs()
			for b.Loop() {
				send(from, payload)
				<-got
			}
			from.Close()
			to.Close()
			all.Wait()
		})
	}
}

func BenchmarkFrames(b *testing.B) {
	for _, size := range []int{20, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			out, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				b.Fatal(err)
			}
			in, err := ln.Accept()
			if err != nil {
				b.Fatal(err)
			}
			_ = ln.Close()
			got := make(chan struct{}, 1<<20)
			r := newDataRecorder()
			r.frame = func(Conn, byte, []byte) { got <- struct{}{} }
			open := func(nc net.Conn, h DataHandler) *dataConn {
				return newDataConn(nc, newFrameReader(nc, 64<<20), topology.BrokerInfo{}, Replication, true, dataEndpoint{handler: h, max: 1 << 30, metrics: newMetrics(nil).purposes[Replication]}, 64<<20)
			}
			from, to := open(out, newDataRecorder()), open(in, r)
			var all sync.WaitGroup
			all.Go(func() { _ = from.run(func() {}) })
			all.Go(func() { _ = to.run(func() {}) })
			payload := [][]byte{make([]byte, size)}
			b.SetBytes(8 * int64(size))
			b.ReportAllocs()
			for b.Loop() {
				for range 8 { // in flight
					if err := from.Send(1, payload, nil); err != nil {
						b.Fatal(err)
					}
				}
				for range 8 {
					<-got
				}
			}
			from.Close()
			to.Close()
			all.Wait()
		})
	}
}

func newFrameReader(r io.Reader, maxPayload int) *frameReader {
	return newFrameReaderSize(r, maxPayload, readBuffer)
}
