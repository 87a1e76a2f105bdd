package client

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/memnet"
	"github.com/skeinmq/skein/internal/base/testport"
)

// produceFake answers what a producer asks brokers, each on an address of its own, as docs/reference/http.md says. All brokers share
// one memory.
type produceFake struct {
	t       testing.TB
	hosts   []string
	names   []string // what GET /v1/brokers says; nil: hosts
	port    int
	clock   time.Duration  // of the brokers, before the one of the test
	servers []*http.Server // nil: down
	ports   []net.Listener

	mu         sync.Mutex
	topics     map[string]*fakeTopic
	made       int
	autoCreate int                                                   // partitions of topics that are made on first use; 0: they are not
	before     func(broker int, topic string, partition int) fakeAct // under mu; nil: nothing goes wrong
	requests   map[string]int                                        // by "method path"
	produced   []int                                                 // requests with batches, by broker
	batches    int
	inFlight   map[string]int
	most       int // requests in flight for one partition
}

// fakeAct is what goes wrong with a request.
type fakeAct struct {
	refuse int           // this status instead of storing
	reason string        // its Skein-Reason
	after  string        // its Retry-After
	lose   bool          // stored, but the answer is lost
	hang   time.Duration // before anything else
}

type fakeTopic struct {
	id      string
	leaders []int32
	logs    [][]Record
	known   []map[int64]*fakeProducer // by partition, by producer id
	limit   int
}

type fakeProducer struct {
	epoch  int16
	next   int32
	stored map[int32][2]int64 // sequence: offset, count
}

// fakeHosts returns an address in a /24 subnet for each broker. A single broker falls back to
// 127.0.0.1 on a machine that lacks the subnet.
func fakeHosts(subnet string, brokers int) (hosts []string) {
	for i := range brokers {
		hosts = append(hosts, fmt.Sprintf("%s.%d", subnet, i+1))
	}
	if brokers == 1 && !testport.HasHost(hosts[0]) {
		return []string{"127.0.0.1"}
	}
	return hosts
}

// newStoppedFake returns brokers that do not listen yet.
func newStoppedFake(t testing.TB, brokers int) *produceFake {
	f := &produceFake{
		t: t, topics: map[string]*fakeTopic{}, autoCreate: 6, requests: map[string]int{}, inFlight: map[string]int{},
		servers: make([]*http.Server, brokers), ports: make([]net.Listener, brokers), produced: make([]int, brokers),
	}
	f.hosts = fakeHosts("127.82.1", brokers)
	t.Cleanup(func() {
		for i := range brokers {
			f.down(i)
		}
	})
	return f
}

// newBubbleFake connects a client to one broker in memory, for a test under synctest.
func newBubbleFake(t *testing.T) (*produceFake, *Client) {
	var network memnet.Network
	f := newStoppedFake(t, 1)
	f.port = 9250
	l, err := network.Listen(f.addr(0))
	if err != nil {
		t.Fatal(err)
	}
	f.serve(0, l)
	c := newTestClient(t, Config{Servers: []string{f.addr(0)}})
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		return network.Dial(ctx, "127.0.0.1", addr)
	}
	c.transport.DialContext, c.produceTransport.DialContext = dial, dial
	return f, c
}

func newProduceFake(t testing.TB, brokers int) *produceFake {
	f := newStoppedFake(t, brokers)
	testport.NeedHosts(t, f.hosts...)
	for f.port == 0 {
		l, err := net.Listen("tcp", net.JoinHostPort(f.hosts[0], "0"))
		if err != nil {
			t.Fatal(err)
		}
		f.port = l.Addr().(*net.TCPAddr).Port
		f.serve(0, l)
		for i := 1; i < brokers; i++ {
			if !f.up(i) { // somebody has the port there
				for j := range i {
					f.down(j)
				}
				f.port = 0
				break
			}
		}
	}
	return f
}

func (f *produceFake) addr(i int) string { return net.JoinHostPort(f.hosts[i], strconv.Itoa(f.port)) }

// up starts a broker.
func (f *produceFake) up(i int) bool {
	l, err := net.Listen("tcp", f.addr(i))
	if err != nil {
		return false
	}
	f.serve(i, l)
	return true
}

func (f *produceFake) serve(i int, l net.Listener) {
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.answer(i, w, r) })}
	f.servers[i], f.ports[i] = s, l
	go func() { _ = s.Serve(l) }()
}

// down cuts all connections of a broker, and takes no more.
func (f *produceFake) down(i int) {
	if f.servers[i] != nil {
		_ = f.ports[i].Close() // the server may not know it yet
		_ = f.servers[i].Close()
		f.servers[i] = nil
	}
}

// create makes a topic of which the brokers lead a partition each in turn.
func (f *produceFake) create(name string, partitions int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.make(name, partitions)
}

func (f *produceFake) make(name string, partitions int) *fakeTopic {
	f.made++
	t := &fakeTopic{id: fmt.Sprintf("id-%d", f.made), logs: make([][]Record, partitions), limit: 1 << 20}
	for p := range partitions {
		t.leaders = append(t.leaders, int32(p%len(f.hosts)))
		t.known = append(t.known, map[int64]*fakeProducer{})
	}
	f.topics[name] = t
	return t
}

// records are what a topic holds, partition by partition.
func (f *produceFake) records(topic string) []Record {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.topics[topic] == nil {
		return nil
	}
	return slices.Concat(f.topics[topic].logs...)
}

func (f *produceFake) answer(broker int, w http.ResponseWriter, r *http.Request) {
	path := r.Method + " " + r.URL.Path
	f.mu.Lock()
	f.requests[path]++
	f.mu.Unlock()
	w.Header().Set("Date", time.Now().Add(f.clock).UTC().Format(http.TimeFormat))
	switch {
	case path == "GET /status":
		fmt.Fprintln(w, "serves")
	case strings.HasPrefix(path, "GET /v1/brokers/"):
		writeJSON(w, map[string]any{"clusterId": "fake"})
	case path == "GET /v1/brokers":
		var ordinals []int
		for i := range f.hosts {
			ordinals = append(ordinals, i)
		}
		names := f.hosts
		if f.names != nil {
			names = f.names
		}
		writeJSON(w, map[string]any{"length": len(f.hosts), "names": names, "ordinals": ordinals, "clientPort": f.port, "self": broker})
	case strings.HasPrefix(r.URL.Path, "/v1/topics/"):
		f.topic(w, r, strings.TrimPrefix(r.URL.Path, "/v1/topics/"))
	case strings.HasPrefix(path, "POST /v1/topic/") && strings.HasSuffix(path, "/messages"):
		f.produce(broker, w, r, strings.TrimSuffix(strings.TrimPrefix(path, "POST /v1/topic/"), "/messages"))
	default:
		refuse(w, 404, "", "no such path")
	}
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v)
}

func refuse(w http.ResponseWriter, status int, reason, detail string) {
	w.Header().Set("Content-Type", "application/problem+json")
	if reason != "" {
		w.Header().Set("Skein-Reason", reason)
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(map[string]any{"title": http.StatusText(status), "status": status, "detail": detail})
}

func (f *produceFake) topic(w http.ResponseWriter, r *http.Request, name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.topics[name]
	if t == nil && r.Method == "PUT" && f.autoCreate > 0 {
		t = f.make(name, f.autoCreate)
	}
	if t == nil {
		refuse(w, 404, "", "unknown topic")
		return
	}
	logs := make([]map[string]any, len(t.logs))
	for p := range logs {
		logs[p] = map[string]any{"partition": p, "leader": t.leaders[p]}
	}
	writeJSON(w, map[string]any{"name": name, "id": t.id, "partitions": len(logs), "effectiveConfig": map[string]any{"maxRecordBytes": t.limit}, "logs": logs})
}

func (f *produceFake) produce(broker int, w http.ResponseWriter, r *http.Request, name string) {
	partition, err := strconv.Atoi(r.URL.Query().Get("partition"))
	body, bodyErr := io.ReadAll(r.Body)
	if err != nil || bodyErr != nil || r.Header.Get("Content-Type") != batchType {
		refuse(w, 400, "", "partition, body or type")
		return
	}
	now := time.Now().Add(f.clock)
	for b := body; len(b) > 0; {
		h, err := parseHeader(b)
		if made := time.UnixMilli(h.baseTime); err != nil || made.Before(now.Add(-24*time.Hour)) || made.After(now.Add(time.Hour)) {
			refuse(w, 400, "", fmt.Sprintf("a batch of %s, now it is %s: %v", made, now, err))
			return
		}
		b = b[h.size:]
	}
	var act fakeAct
	key := fmt.Sprint(name, "/", partition)
	f.mu.Lock()
	f.produced[broker]++
	if f.before != nil {
		act = f.before(broker, name, partition)
	}
	f.inFlight[key]++
	f.most = max(f.most, f.inFlight[key])
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		f.inFlight[key]--
		f.mu.Unlock()
	}()
	if act.hang > 0 {
		select {
		case <-r.Context().Done():
			return
		case <-time.After(act.hang):
		}
	}
	if act.refuse != 0 {
		if act.after != "" {
			w.Header().Set("Retry-After", act.after)
		}
		refuse(w, act.refuse, act.reason, "as told")
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.topics[name]
	switch {
	case t == nil && f.autoCreate > 0:
		t = f.make(name, f.autoCreate)
	case t == nil:
		refuse(w, 404, "", "unknown topic")
		return
	}
	if partition >= len(t.logs) {
		refuse(w, 400, "", "no such partition")
		return
	}
	w.Header().Set(headerLeader, strconv.Itoa(int(t.leaders[partition])))
	answers, status, reason := t.store(partition, body)
	switch {
	case act.lose:
		panic(http.ErrAbortHandler)
	case status != 200:
		refuse(w, status, reason, "not stored")
	default:
		f.batches += len(answers)
		writeJSON(w, answers)
	}
}

// store stores all batches of a body or none.
func (t *fakeTopic) store(partition int, body []byte) (answers []map[string]any, status int, reason string) {
	for rest := body; len(rest) > 0; {
		records, size, err := decodeBatch(rest)
		if err != nil {
			return nil, 400, err.Error()
		}
		for i := range records {
			if records[i].size() > t.limit {
				return nil, 413, ""
			}
			if string(records[i].Value) == "poison" {
				return nil, 400, ""
			}
		}
		rest = rest[size:]
	}
	for len(body) > 0 {
		records, size, _ := decodeBatch(body)
		id := int64(binary.BigEndian.Uint64(body[atProducerID:]))
		epoch := int16(binary.BigEndian.Uint16(body[atProducerEpoch:]))
		sequence := int32(binary.BigEndian.Uint32(body[atBaseSequence:]))
		body = body[size:]
		n := int64(len(records))
		p := t.known[partition][id]
		if p == nil || epoch > p.epoch {
			p = &fakeProducer{epoch: epoch, next: sequence, stored: map[int32][2]int64{}}
			t.known[partition][id] = p
		}
		at, dup := p.stored[sequence]
		switch {
		case epoch < p.epoch:
			return nil, 409, reasonStale
		case dup && at[1] == n:
		case sequence < p.next:
			return nil, 409, reasonStale
		case sequence > p.next:
			return nil, 503, reasonGap
		default:
			at = [2]int64{int64(len(t.logs[partition])), n}
			p.stored[sequence] = at
			p.next = sequence + int32(n)
			for i := range records {
				records[i].Partition, records[i].Offset = int32(partition), at[0]+int64(i)
				t.logs[partition] = append(t.logs[partition], records[i])
			}
		}
		answers = append(answers, map[string]any{"partition": partition, "offset": at[0], "records": n, "generation": 1, "duplicate": dup})
	}
	return answers, 200, ""
}
