//go:build cluster

package wire

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/skeinmq/skein/test/harness"
)

// h2conn is a connection of HTTP/2 frame by frame.
type h2conn struct {
	t    testing.TB
	conn net.Conn
	*http2.Framer
	headers bytes.Buffer
	enc     *hpack.Encoder
	next    uint32
}

func dialH2(t testing.TB, b *harness.Broker, port int) *h2conn {
	t.Helper()
	c := &h2conn{t: t, conn: dial(t, b, port), next: 1}
	c.Framer = http2.NewFramer(c.conn, c.conn)
	c.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	c.enc = hpack.NewEncoder(&c.headers)
	send(t, c.conn, []byte(http2.ClientPreface))
	c.must(c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 4 << 20}))
	c.must(c.WriteWindowUpdate(0, 64<<20))
	return c
}

func (c *h2conn) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// request sends a request without a body and returns its stream.
func (c *h2conn) request(b *harness.Broker, method, path string) uint32 {
	c.t.Helper()
	c.headers.Reset()
	for _, f := range [][2]string{{":method", method}, {":scheme", "http"}, {":authority", b.Host}, {":path", path}} {
		c.must(c.enc.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}))
	}
	id := c.next
	c.next += 2
	c.must(c.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: c.headers.Bytes(), EndHeaders: true, EndStream: true}))
	return id
}

// until reads frames until done says so, and acknowledges settings.
func (c *h2conn) until(done func(f http2.Frame) bool) {
	c.t.Helper()
	for {
		f, err := c.ReadFrame()
		c.must(err)
		if s, ok := f.(*http2.SettingsFrame); ok && !s.IsAck() {
			c.must(c.WriteSettingsAck())
		}
		if done(f) {
			return
		}
	}
}

// body reads the data of a stream to its end, frame by frame.
func (c *h2conn) body(stream uint32) (frames [][]byte) {
	c.t.Helper()
	c.until(func(f http2.Frame) bool {
		if f.Header().StreamID != stream {
			return false
		}
		if d, ok := f.(*http2.DataFrame); ok {
			frames = append(frames, bytes.Clone(d.Data()))
		}
		return f.Header().Flags.Has(http2.FlagDataEndStream)
	})
	return frames
}

// TestPings follows 5.6: a client that hears nothing for a second sends a PING and gives up when no answer comes within
// another one, also while a poll waits, and while others poll as much as they can.
func TestPings(t *testing.T) { onEach(t, testPings) }

func testPings(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, "t", 3, "")
	for _, id := range []string{"waits", "busy"} {
		register(t, b, id, id, earliest, "t")
	}
	produceTo(t, b, "t", "k", strings.Repeat("load", 50_000))
	ctx, cancel := context.WithCancel(context.Background())
	loaded := make(chan struct{})
	go func() {
		defer close(loaded)
		for client := h2c(t); ctx.Err() == nil; {
			_, _ = http2Try(client, "POST", b.URL(harness.ConsumePort, "/v1/consumer/poll?ack=none&consumerId=busy"), "")
		}
	}()
	defer func() { cancel(); <-loaded }()

	c := dialH2(t, b, harness.ConsumePort)
	c.body(c.request(b, "POST", "/v1/consumer/poll?wait=5s&consumerId=waits"))
	c.request(b, "POST", "/v1/consumer/poll?wait=15s&consumerId=waits")
	for i := range 20 {
		payload := [8]byte{'p', byte(i)}
		sent := time.Now()
		c.must(c.WritePing(false, payload))
		c.until(func(f http2.Frame) bool {
			p, ok := f.(*http2.PingFrame)
			if ok && (!p.IsAck() || p.Data != payload) {
				t.Errorf("a PING that is not the answer: %v", p)
			}
			return ok
		})
		if took := time.Since(sent); took > time.Second {
			t.Errorf("the answer to a PING took %s", took)
		}
	}
}

// TestItemsInFrames follows 5.2.1: the fixed part of an item and the name of its topic lie in one frame of DATA, whatever
// came before, since the client reads a name with a single Read.
func TestItemsInFrames(t *testing.T) { onEach(t, testItemsInFrames) }

func testItemsInFrames(t *testing.T, b *harness.Broker) {
	name := func(i int) string { return fmt.Sprintf("%d-%s", i, strings.Repeat("name", 60)) }
	var topics []string
	for i := range 8 {
		topics = append(topics, name(i))
		b.CreateTopic(t, name(i), 1, "")
		produceTo(t, b, name(i), "", strings.Repeat(fmt.Sprint(i), 15_000+700*i)) // items end just before and behind 16 KiB
	}
	register(t, b, "f", "f", earliest, topics...)
	c := dialH2(t, b, harness.ConsumePort)
	found := map[string]bool{}
	for range 40 {
		frames := c.body(c.request(b, "POST", "/v1/consumer/poll?wait=1s&consumerId=f"))
		all := bytes.Join(frames, nil)
		for i, topic := range topics {
			if !bytes.Contains(all, []byte(topic)) {
				continue
			}
			found[topic] = true
			whole := false
			for _, f := range frames {
				whole = whole || bytes.Contains(f, []byte(topic))
			}
			if !whole {
				t.Errorf("the name of topic %d straddles two of %d frames", i, len(frames))
			}
		}
		if len(found) == len(topics) {
			return
		}
	}
	t.Errorf("%d of %d topics came", len(found), len(topics))
}

// TestDraining follows 5.6: a broker that stops says so with GOAWAY, answers what waits, and refuses new connections;
// GET /status over HTTP/1.1, which the client probes with, succeeds once it is back (0.8).
func TestDraining(t *testing.T) {
	b := harness.Start(t, harness.Options{})
	b.CreateTopic(t, "t", 1, "")
	register(t, b, "a", "a", "", "t")
	c := dialH2(t, b, harness.ConsumePort)
	stream := c.request(b, "POST", "/v1/consumer/poll?wait=20s&consumerId=a")
	probe := [8]byte{1}
	c.must(c.WritePing(false, probe)) // the broker has read the request before this
	c.until(func(f http2.Frame) bool { _, ok := f.(*http2.PingFrame); return ok })
	stopped := make(chan error, 1)
	go func() {
		_, err := b.Stop(patience)
		stopped <- err
	}()
	var goaway, answered bool
	c.until(func(f http2.Frame) bool {
		switch f := f.(type) {
		case *http2.GoAwayFrame:
			goaway = true
		case *http2.MetaHeadersFrame:
			answered = f.StreamID == stream
			if s := f.PseudoValue("status"); s != "204" {
				t.Errorf("the poll that waited is answered %s", s)
			}
		}
		return goaway && answered
	})
	if _, err := io.Copy(io.Discard, c.conn); err != nil {
		t.Errorf("the connection ends with %v", err)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	if conn, err := net.Dial("tcp", b.Addr(harness.ConsumePort)); err == nil {
		conn.Close()
		t.Error("a broker that has stopped takes connections")
	}
	again := harness.Start(t, harness.Options{Dir: b.Dir, Host: b.Host})
	http1(t, again, harness.ConsumePort, "GET", "/status", "").expect(t, 200, "Consumer server listening on 9252\n")
}

// TestKeepAlive follows 8: the clients of HTTP/1.1 keep their connections; each request on one is answered in its turn,
// whatever the one before was answered.
func TestKeepAlive(t *testing.T) { onEach(t, testKeepAlive) }

func testKeepAlive(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, "t", 1, "")
	conn := dial(t, b, harness.ConsumePort)
	ask := func(method, target string) answer {
		t.Helper()
		a := on(t, conn, b, method, target, "")
		if a.Close {
			t.Fatalf("%s %s closes the connection", method, target)
		}
		return a
	}
	for i := range 20 {
		id := fmt.Sprintf("c%d", i)
		ask("POST", "/v1/consumer/poll?consumerId="+id).refused(t, 409, "Consumer not registered")
		ask("PUT", "/v1/consumer/register?group="+id+"&topic=t&onNewGroup=startFromLatest&consumerId="+id).expect(t, 200, "OK")
		if a := ask("POST", "/v1/consumer/poll?consumerId="+id); a.StatusCode != 204 {
			t.Errorf("poll: %d %s", a.StatusCode, a.body)
		}
		b.MustProduce(t, "t", "", strings.Repeat("v", 1+1000*i))
		if got := bodies(unpack(t, ask("POST", "/v1/consumer/poll?wait=10s&consumerId="+id))); len(got) != 1 || len(got[0]) != 1+1000*i {
			t.Errorf("round %d: %d records", i, len(got))
		}
		if a := ask("POST", "/v1/consumer/commit?consumerId="+id); a.StatusCode != 204 {
			t.Errorf("commit: %d %s", a.StatusCode, a.body)
		}
		ask("GET", "/no/such/path").refused(t, 404, "")
		ask("POST", "/v1/consumer/goodbye?consumerId="+id).expect(t, 200, "OK")
	}
}
