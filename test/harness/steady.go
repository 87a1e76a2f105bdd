package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// SteadyOptions size a Steady.
type SteadyOptions struct {
	Topic string
	Name  string        // begins every key
	Keys  int           // senders, each with a key of its own; default 24
	Every time.Duration // between two records of a key, as long as answers come in time; default 50 ms
	Size  int           // of a value; default 200
	Only  []int         // ordinals to send to; default: all that run

	Reconnect bool // use a new connection for each request

	// Retry repeats each record under an Idempotency-Key, at one broker after the other, until it is stored or Deadline is
	// over. Without it a record is sent once, and the next one goes to another broker after any answer but 200.
	Retry    bool
	Deadline time.Duration // default 30 s
	Timeout  time.Duration // of one request; default 6 s
}

// Steady sends keyed records at a steady rate to any broker of a cluster and keeps every outcome. Records of a key are
// sent one after the other, by one goroutine.
type Steady struct {
	cluster *Cluster
	ledger  *Ledger
	o       SteadyOptions
	started time.Time
	stop    chan struct{}
	once    sync.Once
	wg      sync.WaitGroup

	mu       sync.Mutex
	ended    time.Time
	acks     []ack
	answers  map[string]int // by status, "refused connection", "broken connection"
	failures []string       // records that Retry gave up
	odd      []string       // answers that no page knows
	slowest  time.Duration  // from the first try to the 200
}

// ack is an acknowledgement.
type ack struct {
	at        time.Time
	key       string
	seq       int
	partition int
	offset    int64
}

// StartSteady begins to send.
func StartSteady(c *Cluster, l *Ledger, o SteadyOptions) *Steady {
	if o.Keys == 0 {
		o.Keys = 24
	}
	if o.Every == 0 {
		o.Every = 50 * time.Millisecond
	}
	if o.Size == 0 {
		o.Size = 200
	}
	if o.Deadline == 0 {
		o.Deadline = 30 * time.Second
	}
	if o.Timeout == 0 {
		o.Timeout = 6 * time.Second
	}
	s := &Steady{cluster: c, ledger: l, o: o, started: time.Now(), stop: make(chan struct{}), answers: map[string]int{}}
	topic := s.describeTopic()
	for k := range o.Keys {
		s.wg.Go(func() { s.send(k, s.key(&topic, k)) })
	}
	return s
}

// Stop ends the sending, waits until all is answered, and fails the test for answers that no page knows and for records
// that Retry gave up.
func (s *Steady) Stop(t testing.TB) {
	t.Helper()
	s.once.Do(func() { close(s.stop) })
	s.wg.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended.IsZero() {
		s.ended = time.Now()
	}
	if len(s.odd) > 0 {
		t.Errorf("%d unexpected answers: %s", len(s.odd), strings.Join(s.odd[:min(5, len(s.odd))], "; "))
	}
	if len(s.failures) > 0 {
		t.Errorf("%d records not stored within %v: %s", len(s.failures), s.o.Deadline, strings.Join(s.failures[:min(5, len(s.failures))], "; "))
	}
}

// Acked is how many records were acknowledged so far.
func (s *Steady) Acked() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.acks)
}

// Answers counts the answers by status, and tells the slowest acknowledgement.
func (s *Steady) Answers() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(s.answers)) {
		fmt.Fprintf(&b, "%s: %d, ", k, s.answers[k])
	}
	return fmt.Sprintf("%sslowest stored after %v", b.String(), s.slowest.Round(time.Millisecond))
}

// Count is how often an answer came: a status, "refused connection" or "broken connection".
func (s *Steady) Count(answer string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answers[answer]
}

func (s *Steady) send(k int, key string) {
	transport := &http.Transport{DialContext: (&net.Dialer{Timeout: time.Second}).DialContext, DisableKeepAlives: s.o.Reconnect}
	if security := s.cluster.security; security != nil {
		transport.TLSClientConfig = security.ClientTLS(s.cluster.t, "")
	}
	client := &http.Client{Transport: transport, Timeout: s.o.Timeout}
	defer client.CloseIdleConnections()
	target := k
	// Senders do not beat in time with each other.
	tick := time.NewTimer(s.o.Every * time.Duration(k) / time.Duration(s.o.Keys))
	defer tick.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-tick.C:
		}
		tick.Reset(s.o.Every)
		seq, value := s.ledger.Next(key, s.o.Size)
		first := time.Now()
		for try := 1; ; try++ {
			b := s.target(target)
			fate := Refused
			if b != nil {
				fate = s.request(client, b, key, seq, value, first)
			}
			s.ledger.Answer(key, seq, fate)
			if fate == Acked {
				break
			}
			target++
			if !s.o.Retry {
				break
			}
			if time.Since(first) > s.o.Deadline {
				s.mu.Lock()
				s.failures = append(s.failures, fmt.Sprintf("%s#%d at %s", key, seq, first.Format("05.000")))
				s.mu.Unlock()
				s.ledger.Answer(key, seq, Unknown) // one of the tries may be stored
				break
			}
			time.Sleep(20 * time.Millisecond) // do not spin where nobody listens
		}
	}
}

// target is the n-th of the brokers to send to, nil when none runs.
func (s *Steady) target(n int) *Broker {
	var to []*Broker
	for _, b := range s.cluster.Live() {
		if s.o.Only == nil || slices.Contains(s.o.Only, s.cluster.Ordinal(b)) {
			to = append(to, b)
		}
	}
	if len(to) == 0 {
		return nil
	}
	return to[n%len(to)]
}

// request sends a record once and tells its fate.
func (s *Steady) request(client *http.Client, b *Broker, key string, seq int, value string, first time.Time) Fate {
	// A plain reader: without GetBody the transport never sends a request a second time by itself.
	req, err := http.NewRequest("POST", b.URL(ProducePort, "/v1/topic/"+s.o.Topic+"/messages?partitionKey="+url.QueryEscape(key)), io.MultiReader(strings.NewReader(value)))
	if err != nil {
		panic(err)
	}
	req.ContentLength = int64(len(value))
	req.Header.Set("Accept", "application/json")
	if s.o.Retry {
		req.Header.Set("Idempotency-Key", fmt.Sprintf("%s#%d", key, seq))
	}
	b.authorize(req)
	r, err := client.Do(req)
	var body []byte
	if err == nil {
		body, err = io.ReadAll(r.Body)
		r.Body.Close()
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		var op *net.OpError
		if errors.As(err, &op) && op.Op == "dial" {
			s.answers["refused connection"]++
			return Refused
		}
		s.answers["broken connection"]++
		return Unanswered
	}
	s.answers[r.Status[:3]]++
	switch r.StatusCode {
	case http.StatusOK:
		var receipts []struct {
			Partition int   `json:"partition"`
			Offset    int64 `json:"offset"`
		}
		if err := json.Unmarshal(body, &receipts); err != nil || len(receipts) != 1 {
			s.odd = append(s.odd, fmt.Sprintf("200 %s", body))
			return Acked
		}
		s.acks = append(s.acks, ack{now, key, seq, receipts[0].Partition, receipts[0].Offset})
		s.slowest = max(s.slowest, now.Sub(first))
		return Acked
	case http.StatusMisdirectedRequest, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
		return Refused
	case http.StatusGatewayTimeout:
		return Unknown
	}
	s.odd = append(s.odd, fmt.Sprintf("%d for %s#%d at %s: %s", r.StatusCode, key, seq, b.Host, body))
	return Unknown
}

// Gap is a time without an acknowledged write in a range.
type Gap struct {
	Range   int64
	Longest time.Duration
	At      time.Time // when it began
	P50     time.Duration
	P99     time.Duration
	Acks    int
}

func (g Gap) String() string {
	return fmt.Sprintf("range %20d: %d acknowledged, gaps p50 %v p99 %v, longest %v at %s", g.Range, g.Acks, g.P50.Round(time.Millisecond), g.P99.Round(time.Millisecond), g.Longest.Round(time.Millisecond), g.At.Format("05.000"))
}

// Gaps tells for each range how long no write of it was acknowledged, from the start of the load to its end. ranges maps
// partitions to the starts of their ranges.
func (s *Steady) Gaps(ranges map[int]int64) (gaps []Gap) {
	s.mu.Lock()
	defer s.mu.Unlock()
	times := map[int64][]time.Time{}
	for _, start := range ranges {
		times[start] = []time.Time{s.started}
	}
	for _, a := range s.acks {
		times[ranges[a.partition]] = append(times[ranges[a.partition]], a.at)
	}
	end := s.ended
	if end.IsZero() {
		end = time.Now()
	}
	for _, start := range slices.Sorted(maps.Keys(times)) {
		at := append(times[start], end)
		slices.SortFunc(at, time.Time.Compare)
		g := Gap{Range: start, Acks: len(at) - 2}
		var all []time.Duration
		for i := 1; i < len(at); i++ {
			d := at[i].Sub(at[i-1])
			all = append(all, d)
			if d > g.Longest {
				g.Longest, g.At = d, at[i-1]
			}
		}
		slices.Sort(all)
		g.P50, g.P99 = all[len(all)/2], all[len(all)*99/100]
		gaps = append(gaps, g)
	}
	return gaps
}

// LogGaps logs the gaps and the answers, and gives back the longest gap.
func (s *Steady) LogGaps(t testing.TB, ranges map[int]int64) (longest time.Duration) {
	t.Helper()
	t.Logf("answers: %s", s.Answers())
	for _, g := range s.Gaps(ranges) {
		t.Log(g)
		longest = max(longest, g.Longest)
	}
	return longest
}

// CheckReceipts compares what was acknowledged with what lies at these places (P7: a record never changes its offset).
func (s *Steady) CheckReceipts(t testing.TB, b *Broker, partitions int) {
	t.Helper()
	all := b.ReadAll(t, s.o.Topic, partitions)
	s.mu.Lock()
	defer s.mu.Unlock()
	wrong := 0
	for _, a := range s.acks {
		var v struct {
			K string `json:"k"`
			S int
		}
		if a.offset < int64(len(all[a.partition])) {
			if err := json.Unmarshal(all[a.partition][a.offset].Value, &v); err != nil {
				t.Fatal(err)
			}
		}
		if v.K != a.key || v.S != a.seq {
			if wrong++; wrong < 6 {
				t.Errorf("%s#%d was acknowledged at %d@%d, where %s#%d lies", a.key, a.seq, a.partition, a.offset, v.K, v.S)
			}
		}
	}
	if wrong > 0 {
		t.Errorf("%d of %d receipts are wrong", wrong, len(s.acks))
	}
}

// AckedSince tells whether each range has acknowledged a write at or after a time.
func (s *Steady) AckedSince(since time.Time, ranges map[int]int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	missing := map[int64]bool{}
	for _, start := range ranges {
		missing[start] = true
	}
	for i := len(s.acks) - 1; i >= 0 && !s.acks[i].at.Before(since); i-- {
		delete(missing, ranges[s.acks[i].partition])
	}
	return len(missing) == 0
}

// describeTopic returns the topic, or else the one that the first record will create.
func (s *Steady) describeTopic() topology.Topic {
	if b := s.target(0); b != nil {
		var existing topology.Topic
		r, err := b.Do("GET", AdminPort, "/v1/topics/"+s.o.Topic, nil)
		if err == nil && r.Status == http.StatusOK && json.Unmarshal([]byte(r.Body), &existing) == nil {
			return existing
		}
	}
	config := topology.TopicConfig{Partitioner: new(topology.PartitionerMurmur2)}
	return topology.Topic{Partitions: topology.DefaultPartitions(s.cluster.Size()), Config: config}
}

// key returns the key of sender k. The keys are spread evenly over the partitions, so that ranges of a
// single partition get writes too.
func (s *Steady) key(t *topology.Topic, k int) string {
	want := topology.Partition(k * t.Partitions / s.o.Keys)
	for n := k; ; n += s.o.Keys {
		if key := fmt.Sprintf("%s-%d", s.o.Name, n); t.PartitionOfKey([]byte(key)) == want {
			return key
		}
	}
}
