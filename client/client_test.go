package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestConfigsThatCannotBe(t *testing.T) {
	for name, cfg := range map[string]Config{
		"no servers":       {},
		"an empty server":  {Servers: []string{""}},
		"another scheme":   {Servers: []string{"ftp://127.0.0.1:9250"}},
		"a URL with path":  {Servers: []string{"http://127.0.0.1:9250/v1"}},
		"a URL with user":  {Servers: []string{"https://me:secret@127.0.0.1"}},
		"a path":           {Servers: []string{"127.0.0.1/v1"}},
		"no port":          {Servers: []string{"host:"}},
		"a large port":     {Servers: []string{"host:70000"}},
		"port 0":           {Servers: []string{"host:0"}},
		"a word as port":   {Servers: []string{"host:http"}},
		"another way":      {Servers: []string{"host"}, Via: 7},
		"negative time":    {Servers: []string{"host"}, DialTimeout: -1},
		"an id with a tab": {Servers: []string{"host"}, ClientID: "a\tb"},
	} {
		if _, err := New(cfg); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, cfg := range map[string]ProducerConfig{
		"negative":      {BatchBytes: -1},
		"huge batches":  {BatchBytes: 1 << 30},
		"another codec": {Compression: 9},
		"two choosers":  {Manual: true, Partitioner: func(*Record, int) int32 { return 0 }},
		"days":          {Timeout: 48 * time.Hour},
		"long linger":   {Linger: time.Minute, Timeout: time.Second},
		"small request": {BatchBytes: 1 << 20, MaxRequestBytes: 1 << 10},
		"huge requests": {MaxRequestBytes: 1 << 30},
	} {
		c := newTestClient(t, Config{Servers: []string{"127.0.0.1"}})
		if _, err := c.Producer(cfg); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	good := ConsumerConfig{Group: "g", Topics: []string{"t"}}
	for name, change := range map[string]func(*ConsumerConfig){
		"no group":        func(c *ConsumerConfig) { c.Group = "" },
		"no topics":       func(c *ConsumerConfig) { c.Topics = nil },
		"a topic of none": func(c *ConsumerConfig) { c.Topics = []string{"a", ""} },
		"another start":   func(c *ConsumerConfig) { c.StartAt = 7 },
		"another mode":    func(c *ConsumerConfig) { c.Commit = -1 },
		"long waits":      func(c *ConsumerConfig) { c.MaxWait = time.Hour },
		"negative idle":   func(c *ConsumerConfig) { c.MaxIdle = -1 },
		"short session":   func(c *ConsumerConfig) { c.SessionTimeout = 29 * time.Second },
		"large answers":   func(c *ConsumerConfig) { c.MaxBytes = 65 << 20 },
	} {
		cfg := good
		change(&cfg)
		c := newTestClient(t, Config{Servers: []string{"127.0.0.1"}})
		if _, err := c.Consumer(cfg); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestServersAsTheyAreWritten(t *testing.T) {
	got, err := parseServers([]string{"localhost", "10.0.0.1:80", "::1", "[::1]", "[::1]:99", "skein-0.skein.prod.svc", " a ",
		"http://b", "HTTP://b:80/", "https://c", "https://[::1]:9250", "http://[::1]"})
	want := []string{"localhost:9250", "10.0.0.1:80", "[::1]:9250", "[::1]:9250", "[::1]:99", "skein-0.skein.prod.svc:9250", "a:9250",
		"b:9250", "b:80", "https://c:443", "https://[::1]:9250", "[::1]:9250"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestPing(t *testing.T) {
	f := newProduceFake(t, 3)
	f.down(0)
	if err := newTestClient(t, Config{Servers: []string{f.addr(0), f.addr(1)}}).Ping(inTime(t, 10*time.Second)); err != nil {
		t.Errorf("one of two is up: %v", err)
	}
	err := newTestClient(t, Config{Servers: []string{f.addr(0)}}).Ping(inTime(t, 10*time.Second))
	if !errors.Is(err, ErrUnavailable) || !errors.Is(err, ErrNotWritten) || !strings.Contains(err.Error(), f.addr(0)) {
		t.Errorf("none is up: %v", err)
	}
	c := newTestClient(t, Config{Servers: []string{f.addr(1)}})
	_ = c.Close()
	if err := c.Ping(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("closed: %v", err)
	}
}

// Brokers are used directly only where what answers at their address is they themselves.
func TestRoutes(t *testing.T) {
	for name, c := range map[string]struct {
		names  func(f *produceFake) []string
		via    Via
		direct bool
	}{
		"reachable":                    {func(f *produceFake) []string { return f.hosts }, Direct, true},
		"not to be used":               {func(f *produceFake) []string { return f.hosts }, Through, false},
		"names that nobody knows":      {func(*produceFake) []string { return []string{"a.invalid", "b.invalid", "c.invalid"} }, Direct, false},
		"addresses of somebody else":   {func(f *produceFake) []string { return []string{f.hosts[1], f.hosts[2], f.hosts[0]} }, Direct, false},
		"addresses where nobody is":    {func(*produceFake) []string { return []string{"127.82.9.1", "127.82.9.2", "127.82.9.3"} }, Direct, false},
		"one address, as of one proxy": {func(f *produceFake) []string { return []string{"x.invalid", f.hosts[0], "y.invalid"} }, Direct, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newProduceFake(t, 3)
			f.create("orders", 6)
			f.names = c.names(f)
			client := newTestClient(t, Config{Servers: []string{f.addr(0)}, Via: c.via})
			p, err := client.Producer(ProducerConfig{})
			if err != nil {
				t.Fatal(err)
			}
			l := runLoad(t, p, "orders", 200, 20)
			if err := p.Close(inTime(t, 20*time.Second)); err != nil {
				t.Fatal(err)
			}
			l.check(t, f.records("orders"), 200)
			if others := f.produced[1] + f.produced[2]; (others > 0) != c.direct {
				t.Errorf("requests by broker: %v", f.produced)
			}
		})
	}
}

// Behind a server of https nothing goes past it without encryption, though the brokers could be reached.
func TestThroughAServerOfHTTPS(t *testing.T) {
	f := newProduceFake(t, 3)
	f.create("orders", 6)
	ingress := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.answer(1, w, r) }))
	defer ingress.Close()
	authorities := x509.NewCertPool()
	authorities.AddCert(ingress.Certificate())
	client := newTestClient(t, Config{Servers: []string{ingress.URL}, TLS: &tls.Config{RootCAs: authorities}})
	if err := client.Ping(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	p, err := client.Producer(ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	l := runLoad(t, p, "orders", 200, 20)
	if err := p.Close(inTime(t, 20*time.Second)); err != nil {
		t.Fatal(err)
	}
	l.check(t, f.records("orders"), 200)
	if f.produced[0] != 0 || f.produced[2] != 0 {
		t.Errorf("requests by broker: %v, want those through the ingress alone", f.produced)
	}
	err = newTestClient(t, Config{Servers: []string{ingress.URL}}).Ping(inTime(t, 10*time.Second))
	if !errors.Is(err, ErrNotWritten) || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("an unknown authority: %v", err)
	}
}

// A way that was open and is lost is tried again, without waiting for it.
func TestAWayThatOpensAgain(t *testing.T) {
	f := newProduceFake(t, 3)
	c := newTestClient(t, Config{Servers: []string{f.addr(0)}})
	if _, err := c.brokers(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	if to := c.route(t.Context(), 2); to != 2 {
		t.Fatalf("the way to 2 is %d", to)
	}
	f.down(2)
	if _, err := c.send(t.Context(), 2, &call{method: "GET", path: "/status"}); !errors.Is(err, ErrUnavailable) {
		t.Fatalf("down: %v", err)
	}
	if to := c.route(t.Context(), 2); to != anySeed {
		t.Errorf("the way to a broker that is down is %d", to)
	}
	if !f.up(2) {
		t.Fatal("the address is taken")
	}
	awaitThat(t, "it opens again", func() bool { return c.route(t.Context(), 2) == 2 })
}

// An address that leads to another broker by now, as where names are given to other machines, is noticed.
func TestAnAddressThatBecomesAnotherBrokers(t *testing.T) {
	f := newProduceFake(t, 3)
	c := newTestClient(t, Config{Servers: []string{f.addr(0)}})
	if _, err := c.brokers(inTime(t, 10*time.Second)); err != nil {
		t.Fatal(err)
	}
	if to := c.route(t.Context(), 2); to != 2 {
		t.Fatalf("the way to 2 is %d", to)
	}
	f.down(2)
	l, err := net.Listen("tcp", f.addr(2))
	if err != nil {
		t.Fatal(err)
	}
	other := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.answer(1, w, r) })}
	go func() { _ = other.Serve(l) }()
	defer func() { _ = other.Close() }()
	grow := func() { // as if half a minute had passed
		c.endpoints.mu.Lock()
		defer c.endpoints.mu.Unlock()
		for _, k := range c.endpoints.byKey {
			k.probed = k.probed.Add(-reprobeInterval)
		}
	}
	grow()
	if to := c.route(t.Context(), 1); to != 1 {
		t.Errorf("the way to a broker that is where it was is %d", to)
	}
	awaitThat(t, "the way is not taken", func() bool { return c.route(t.Context(), 2) == anySeed })
	grow()
	awaitThat(t, "that to the other is", func() bool { return c.route(t.Context(), 1) == 1 })
}

// Brokers refuse batches of another day or hour than theirs; a clock that is wrong here is no reason to.
func TestClocksThatDiffer(t *testing.T) {
	for name, ahead := range map[string]time.Duration{
		"alike": 0, "a minute": time.Minute, "hours before": 3 * time.Hour, "hours behind": -3 * time.Hour, "years": 10000 * time.Hour, "years behind": -10000 * time.Hour,
	} {
		t.Run(name, func(t *testing.T) {
			f := newProduceFake(t, 1)
			f.create("orders", 3)
			f.clock = ahead
			p := newTestProducer(t, f, ProducerConfig{})
			runLoad(t, p, "orders", 100, 10)
			at := time.UnixMilli(1700000000000)
			if _, err := p.Send(inTime(t, 10*time.Second), Record{Topic: "orders", Key: []byte("mine"), Timestamp: at}); err != nil {
				t.Fatal(err)
			}
			if err := p.Flush(inTime(t, 10*time.Second)); err != nil {
				t.Fatal(err)
			}
			stored := f.records("orders")
			if len(stored) != 101 {
				t.Errorf("%d records are stored", len(stored))
			}
			for _, r := range stored {
				switch off := time.Since(r.Timestamp) + ahead; {
				case string(r.Key) == "mine" && !r.Timestamp.Equal(at):
					t.Errorf("a timestamp of its own became %s", r.Timestamp)
				case string(r.Key) != "mine" && off.Abs() > 2*clockTolerance:
					t.Errorf("a record is of %s, which is off by %s", r.Timestamp, off)
				}
			}
		})
	}
}

// What sends elsewhere is named, since it is not followed.
func TestARedirectIsNamed(t *testing.T) {
	s := httptest.NewServer(http.RedirectHandler("https://broker.example/", http.StatusMovedPermanently))
	defer s.Close()
	err := newTestClient(t, Config{Servers: []string{s.URL}}).Ping(inTime(t, 10*time.Second))
	if !errors.Is(err, ErrNotWritten) || !strings.Contains(err.Error(), "https://broker.example/") {
		t.Errorf("%v", err)
	}
}

func TestServersInTurn(t *testing.T) {
	f := newProduceFake(t, 3)
	c := newTestClient(t, Config{Servers: []string{f.addr(0), f.addr(1), f.addr(2)}})
	for i := range 3 {
		f.down(i)
		if _, err := c.send(t.Context(), anySeed, &call{method: "GET", path: "/status"}); err != nil {
			t.Errorf("without broker %d: %v", i, err)
		}
		if !f.up(i) {
			t.Fatal("the address is taken")
		}
	}
}

func TestRefreshesAreFew(t *testing.T) {
	t.Parallel()
	f := newProduceFake(t, 1)
	c := newTestClient(t, Config{Servers: []string{f.addr(0)}})
	start := time.Now()
	for range 500 {
		c.refresh()
		time.Sleep(time.Millisecond)
	}
	f.mu.Lock()
	n := f.requests["GET /v1/brokers"]
	f.mu.Unlock()
	if most := 2 + int(time.Since(start)/minRefreshInterval); n < 2 || n > most {
		t.Errorf("%d look-ups in %s", n, time.Since(start))
	}
}

// Paths arrive as they were escaped, in the form that every server and proxy understands.
func TestPathsOnTheWire(t *testing.T) {
	var got atomic.Value
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got.Store(r.RequestURI) }))
	defer s.Close()
	addr := strings.TrimPrefix(s.URL, "http://")
	proxy := func(*http.Request) (*url.URL, error) { return url.Parse(s.URL) }
	for _, c := range []struct {
		cfg  Config
		path string
		want string
	}{
		{Config{Servers: []string{addr}}, "/v1/groups/a%2Fb%20c", "/v1/groups/a%2Fb%20c?x=1+2"},
		{Config{Servers: []string{addr}}, "/v1/topics/orders", "/v1/topics/orders?x=1+2"},
		{Config{Servers: []string{"broker.invalid"}, Proxy: proxy}, "/v1/groups/a%2Fb", "http://broker.invalid:9250/v1/groups/a%2Fb?x=1+2"},
	} {
		if _, err := newTestClient(t, c.cfg).send(t.Context(), anySeed, &call{method: "GET", path: c.path, query: url.Values{"x": {"1 2"}}}); err != nil || got.Load() != c.want {
			t.Errorf("%s arrives as %v, %v", c.path, got.Load(), err)
		}
	}
}

func TestAnswersAreBounded(t *testing.T) {
	var chunked atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if chunked.Load() {
			w.(http.Flusher).Flush()
		}
		_, _ = w.Write(make([]byte, 2000))
	}))
	defer s.Close()
	c := newTestClient(t, Config{Servers: []string{strings.TrimPrefix(s.URL, "http://")}, MaxAnswerBytes: 1000})
	for range 2 {
		if _, err := c.send(t.Context(), anySeed, &call{method: "GET", path: "/"}); !errors.Is(err, ErrTooLarge) {
			t.Errorf("chunked %t: %v", chunked.Load(), err)
		}
		if _, err := c.Transact(t.Context(), Record{Topic: "t"}); !errors.Is(err, ErrTooLarge) || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("the receipts of a write, chunked %t: %v", chunked.Load(), err)
		}
		chunked.Store(true)
	}
}

func TestRefusalsSayWhatToDo(t *testing.T) {
	var status atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", "3")
		refuse(w, int(status.Load()), "why", "in words")
	}))
	defer s.Close()
	c := newTestClient(t, Config{Servers: []string{strings.TrimPrefix(s.URL, "http://")}})
	sentinels := []error{ErrNotWritten, ErrOutcomeUnknown, ErrTooLarge, ErrUnknownTopic, ErrUnavailable, ErrInvalid}
	for code, want := range map[int][]error{
		400: {ErrNotWritten, ErrInvalid},
		404: {ErrNotWritten, ErrUnknownTopic},
		409: {ErrNotWritten},
		413: {ErrNotWritten, ErrTooLarge, ErrInvalid},
		421: {ErrNotWritten, ErrUnavailable},
		422: {ErrNotWritten, ErrInvalid},
		429: {ErrNotWritten, ErrUnavailable},
		500: {ErrOutcomeUnknown, ErrUnavailable},
		503: {ErrNotWritten, ErrUnavailable},
		504: {ErrOutcomeUnknown, ErrUnavailable},
		507: {ErrNotWritten, ErrUnavailable},
		524: {ErrOutcomeUnknown, ErrUnavailable},
	} {
		status.Store(int32(code))
		_, err := c.send(t.Context(), anySeed, &call{method: "POST", path: "/", body: []byte("a")})
		for _, s := range sentinels {
			if got := errors.Is(err, s); got != slices.Contains(want, s) {
				t.Errorf("%d is %v: %t", code, s, got)
			}
		}
		var e *Error
		if !errors.As(err, &e) || e.Status != code || e.Reason != "why" || e.Detail != "in words" || e.RetryAfter != 3*time.Second {
			t.Errorf("%d: %+v", code, e)
		}
	}
}

// What was lost says whether something may have arrived.
func TestLostExchanges(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 1))
			conn.Close()
		}
	}()
	c := newTestClient(t, Config{Servers: []string{l.Addr().String()}})
	if _, err := c.send(t.Context(), anySeed, &call{method: "POST", path: "/"}); !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotWritten) {
		t.Errorf("cut: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.send(ctx, anySeed, &call{method: "POST", path: "/"}); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

func TestBackoff(t *testing.T) {
	var b backoff
	for i := range 12 {
		want := min(20*time.Millisecond<<i, 2*time.Second)
		if d := b.next(nil); d < want/2 || d > want {
			t.Errorf("pause %d is %s, want %s to %s", i, d, want/2, want)
		}
	}
	if d := new(backoff).next(&Error{Status: 503, RetryAfter: time.Minute}); d != 500*time.Millisecond {
		t.Errorf("a pause that was asked for is %s", d)
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		if err := pause(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != time.Second {
			t.Errorf("%v after %s", err, time.Since(start))
		}
	})
}

// FuzzAnswers: whatever a broker says, it is understood or refused.
func FuzzAnswers(f *testing.F) {
	f.Add([]byte(`{"length":1,"names":["a"],"ordinals":[0],"clientPort":9250,"self":0}`))
	f.Add([]byte(`{"name":"a","id":"x","partitions":3,"logs":[{"partition":2,"leader":1},{"partition":-1,"leader":null}]}`))
	f.Add([]byte(`[{"partition":0,"offset":7,"records":2,"generation":1,"duplicate":true}]`))
	l := &partitionQueue{p: &Producer{c: &Client{}}, topic: &producerTopic{name: "a"}}
	f.Fuzz(func(t *testing.T, b []byte) {
		if set, err := parseBrokers(b, false); err == nil && len(set.ordinals) != len(set.names) {
			t.Errorf("%+v", set)
		}
		if topic, err := parseTopic("a", b); err == nil && len(topic.leaders) != topic.partitions {
			t.Errorf("%+v", topic)
		}
		pt := &part{queue: l, batches: []*batch{{count: 2}}}
		if err := readReceipts(b, []*part{pt}); err == nil && len(pt.receipts) != 1 {
			t.Errorf("%+v", pt.receipts)
		}
		_ = parseError(&http.Response{StatusCode: 400, Header: http.Header{"Content-Type": {"application/problem+json"}}}, b)
	})
}
