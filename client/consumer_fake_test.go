package client

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/testport"
)

// groupFake is as much of a cluster as a consumer sees, written from docs/reference/http.md: members share the partitions,
// polls keep answers open, positions move by acks and commits.
type groupFake struct {
	t       testing.TB
	servers []*httptest.Server
	port    int

	mu      sync.Mutex
	parts   map[TopicPartition]*groupPart
	members []string
	news    chan struct{} // closed and made anew when something has come
	brokers []*groupBroker
	// moved is told of each position that is committed.
	moved func(tp TopicPartition, offset int64)
	calls map[string]int
	last  map[string]string // the body of the last request of a path
	// fault may answer a request instead, or take its answer away: "lost".
	fault    func(broker int, r *http.Request) string
	maxBatch int
	damage   int64 // the item that ends there is damaged, once
	made     int   // changes the ids of topics: they were deleted and made again
}

type groupPart struct {
	leader    int
	start     int64
	records   [][]byte // values
	committed int64
	next      int64
	turn      int
	owner     string
	again     []int64 // offsets of records that were refused: each comes by itself, before the others, which leave it out
}

type groupBroker struct {
	sessions map[string]*groupSession
	nonces   int
}

type groupSession struct {
	nonce string
	polls int
	open  []groupAnswer
	acked string
}

type groupAnswer struct {
	number int
	upTo   map[TopicPartition][2]int64 // turn, offset
	again  map[TopicPartition][]int64
}

func newGroupFake(t testing.TB, brokers int) *groupFake {
	t.Helper()
	hosts := fakeHosts(fmt.Sprint("127.83.", os.Getpid()%200+1), brokers)
	testport.NeedHosts(t, hosts...)
	f, err := startGroupFake(hosts...)
	if err != nil {
		t.Fatal(err)
	}
	f.t = t
	t.Cleanup(f.stop)
	return f
}

// GroupForExamples are the servers of a cluster made up for examples, which has some orders.
func GroupForExamples() (servers []string, stop func()) {
	f, err := startGroupFake("127.0.0.1")
	if err != nil {
		panic(err)
	}
	f.create("orders", 3)
	f.produce("orders", 1, `{"orderId":1}`, `{"orderId":2}`, `{"orderId":3}`)
	return []string{f.servers[0].Listener.Addr().String()}, f.stop
}

func startGroupFake(hosts ...string) (*groupFake, error) {
	f := &groupFake{
		parts: map[TopicPartition]*groupPart{}, news: make(chan struct{}), calls: map[string]int{}, last: map[string]string{}, maxBatch: 7,
	}
	for i, host := range hosts {
		l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(f.port)))
		if err != nil {
			f.stop()
			return nil, err
		}
		f.port = l.Addr().(*net.TCPAddr).Port
		f.brokers = append(f.brokers, &groupBroker{sessions: map[string]*groupSession{}})
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.serve(i, w, r) }))
		_ = s.Listener.Close()
		s.Listener = l
		s.Start()
		f.servers = append(f.servers, s)
	}
	return f, nil
}

func (f *groupFake) stop() {
	for _, s := range f.servers {
		s.CloseClientConnections()
		s.Close()
	}
}

func (f *groupFake) client(change ...func(*Config)) *Client {
	f.t.Helper()
	cfg := Config{Servers: []string{f.servers[0].Listener.Addr().String()}, RequestTimeout: 5 * time.Second}
	if testing.Verbose() {
		cfg.Logger = slog.New(slog.NewTextHandler(f.t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	for _, fn := range change {
		fn(&cfg)
	}
	c, err := New(cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (f *groupFake) create(topic string, partitions int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for p := range partitions {
		f.parts[TopicPartition{topic, int32(p)}] = &groupPart{leader: p % len(f.brokers)}
	}
	f.reassign()
}

func (f *groupFake) produce(topic string, partition int32, values ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.parts[TopicPartition{topic, partition}]
	for _, v := range values {
		p.records = append(p.records, []byte(v))
	}
	f.wake()
}

// do changes something, and lets all that waits look again.
func (f *groupFake) do(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
	f.wake()
}

func (f *groupFake) wake() {
	close(f.news)
	f.news = make(chan struct{})
}

// lead moves a partition to another broker.
func (f *groupFake) lead(p *groupPart, broker int) {
	p.leader = broker
	p.rewind()
}

func (p *groupPart) rewind() { p.next, p.turn = p.committed, p.turn+1 }

func (f *groupFake) sorted() []TopicPartition {
	var list []TopicPartition
	for tp := range f.parts {
		list = append(list, tp)
	}
	slices.SortFunc(list, compareTP)
	return list
}

func (f *groupFake) reassign() {
	for i, tp := range f.sorted() {
		p, owner := f.parts[tp], ""
		if len(f.members) > 0 {
			owner = f.members[i%len(f.members)]
		}
		if owner != p.owner {
			p.owner = owner
			p.rewind()
		}
	}
}

func (f *groupFake) committed(topic string) (n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for tp, p := range f.parts {
		if tp.Topic == topic {
			n += p.committed
		}
	}
	return n
}

func (f *groupFake) serve(broker int, w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	fault := f.fault
	f.calls[r.URL.Path]++
	f.mu.Unlock()
	lost := false
	if fault != nil {
		switch what := fault(broker, r); what {
		case "":
		case "lost":
			lost = true
		case "cut":
			panic(http.ErrAbortHandler)
		case "proxy":
			http.Error(w, "upstream reset", http.StatusServiceUnavailable)
			return
		default:
			status, _ := strconv.Atoi(what)
			refuse(w, status, "", what)
			return
		}
	}
	rec := httptest.NewRecorder()
	f.answer(broker, rec, r)
	if lost {
		panic(http.ErrAbortHandler)
	}
	for k, v := range rec.Header() {
		w.Header()[k] = v
	}
	w.WriteHeader(rec.Code)
	_, _ = w.Write(rec.Body.Bytes())
}

func (f *groupFake) answer(broker int, w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	id := q.Get("consumerId")
	var body [4096]byte
	n, _ := r.Body.Read(body[:])
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last[r.URL.Path] = string(body[:n])
	path := strings.Split(strings.TrimPrefix(r.URL.Path, "/v1/"), "/")
	switch {
	case path[0] == "brokers":
		d := discovery{ClientPort: f.port}
		for i, s := range f.servers {
			host, _, _ := net.SplitHostPort(s.Listener.Addr().String())
			d.Names, d.Ordinals = append(d.Names, host), append(d.Ordinals, int32(i))
		}
		self := int32(broker)
		d.Self = &self
		_ = json.NewEncoder(w).Encode(d)
	case path[0] == "topics":
		f.describeTopic(w, path[1])
	case path[0] == "groups" && len(path) == 2:
		f.describeGroup(w)
	case path[0] == "groups":
		for tp, p := range f.parts {
			if strings.Contains(f.last[r.URL.Path], `"`+tp.Topic+`"`) {
				p.committed = p.start
				p.rewind()
			}
		}
		f.wake()
	case path[0] == "topic":
		f.read(w, r, path)
	case path[1] == "register":
		if !slices.Contains(f.members, id) {
			f.members = append(f.members, id)
			slices.Sort(f.members)
			f.reassign()
			f.wake()
		}
		for _, b := range f.brokers {
			b.session(id, slices.Index(f.brokers, b))
		}
	case path[1] == "goodbye":
		f.leave(id)
	default:
		s := f.brokers[broker].sessions[id]
		switch {
		case s == nil:
			http.Error(w, "Consumer not registered", http.StatusConflict)
		case path[1] == "poll":
			f.poll(broker, w, r, id)
		case path[1] == "commit":
			f.commit(w, id, q.Get("ack"), body[:n])
		case path[1] == "nack":
			w.WriteHeader(http.StatusNoContent)
		}
	}
}

func (b *groupBroker) session(id string, broker int) *groupSession {
	if b.sessions[id] == nil {
		b.nonces++
		b.sessions[id] = &groupSession{nonce: fmt.Sprintf("%d.n%d", broker, b.nonces)}
	}
	return b.sessions[id]
}

func (f *groupFake) leave(id string) {
	f.members = slices.DeleteFunc(f.members, func(m string) bool { return m == id })
	for _, b := range f.brokers {
		delete(b.sessions, id)
	}
	f.reassign()
	f.wake()
}

func (f *groupFake) describeTopic(w http.ResponseWriter, name string) {
	type log struct{ Partition, Leader int }
	d := struct {
		ID         string
		Partitions int
		Logs       []log
	}{ID: fmt.Sprint(name, f.made)}
	for _, tp := range f.sorted() {
		if tp.Topic == name {
			d.Partitions++
			d.Logs = append(d.Logs, log{int(tp.Partition), f.parts[tp].leader})
		}
	}
	if d.Partitions == 0 {
		http.Error(w, "unknown topic", http.StatusNotFound)
		return
	}
	_ = json.NewEncoder(w).Encode(d)
}

func (f *groupFake) describeGroup(w http.ResponseWriter) {
	type part struct {
		Topic     string
		Partition int32
		Owner     string
	}
	var d struct{ Partitions []part }
	for _, tp := range f.sorted() {
		d.Partitions = append(d.Partitions, part{tp.Topic, tp.Partition, f.parts[tp].owner})
	}
	_ = json.NewEncoder(w).Encode(d)
}

func (f *groupFake) assignment(id string) string {
	h := fnv.New64a()
	for _, tp := range f.sorted() {
		if f.parts[tp].owner == id {
			fmt.Fprint(h, tp)
		}
	}
	return strconv.FormatUint(h.Sum64(), 16)
}

// TopicPartitionOffset is a position of a commit.
type TopicPartitionOffset struct {
	Topic     string
	Partition int32
	Offset    int64
}

func (f *groupFake) read(w http.ResponseWriter, r *http.Request, path []string) {
	n, _ := strconv.Atoi(path[3])
	p := f.parts[TopicPartition{path[1], int32(n)}]
	q := r.URL.Query()
	if p == nil {
		http.Error(w, "unknown topic", http.StatusNotFound)
		return
	}
	id := fmt.Sprint(path[1], f.made)
	w.Header().Set(headerTopicID, id)
	if q.Has("topicId") && q.Get("topicId") != id {
		w.Header().Set("Skein-Reason", reasonTopicChanged)
		http.Error(w, "the topic was re-created", http.StatusConflict)
		return
	}
	end := int64(len(p.records))
	from := p.start
	switch {
	case q.Has("offset"):
		from, _ = strconv.ParseInt(q.Get("offset"), 10, 64)
	case q.Has("last"):
		last, _ := strconv.ParseInt(q.Get("last"), 10, 64)
		from = max(p.start, end-last)
	case q.Has("time"):
		from = min(p.start+1, end)
	}
	if from < p.start || from > end {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
		fmt.Fprintf(w, `{"detail":"outside","start":%d,"highWatermark":%d}`, p.start, end)
		return
	}
	wait, _ := time.ParseDuration(q.Get("wait"))
	for until := time.Now().Add(wait); from == end && time.Now().Before(until) && r.Context().Err() == nil; end = int64(len(p.records)) {
		news := f.news
		f.mu.Unlock()
		select {
		case <-news:
		case <-time.After(time.Until(until)):
		case <-r.Context().Done():
		}
		f.mu.Lock()
	}
	next := from
	for n := 0; n < 3 && next < end; n++ {
		to := min(next+int64(f.maxBatch), end)
		_, _ = w.Write(p.batch(max(p.start, next-1), to))
		next = to
	}
	w.Header().Set("Skein-Next-Offset", strconv.FormatInt(next, 10))
}

func newRandom(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, seed)) }

// state describes the members and partitions, for the text of a failure.
func (f *groupFake) state() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	text := fmt.Sprint("members ", f.members)
	for _, tp := range f.sorted() {
		p := f.parts[tp]
		text += fmt.Sprintf("\n%d: owner %s, leader %d, committed %d, next %d of %d", tp.Partition, p.owner, p.leader, p.committed, p.next, len(p.records))
	}
	return text
}
