package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// brokerSet is what GET /v1/brokers said. It does not change once made.
type brokerSet struct {
	ordinals []int32          // in ring order
	names    []string         // likewise
	addrs    map[int32]string // host:port by ordinal
}

// topicInfo is what GET /v1/topics/{topic} said. It does not change once made.
type topicInfo struct {
	name           string
	id             string // a topic that was deleted and made again has another
	partitions     int
	partitioner    string
	leaders        []int32 // by partition: ordinal, -1 where none is known
	maxRecordBytes int     // 0: not told
}

// differs reports whether other is a re-created topic that partitions keys differently.
func (t *topicInfo) differs(other *topicInfo) bool {
	return t.id != other.id && (t.partitions != other.partitions || t.partitioner != other.partitioner)
}

// grewTo reports whether other is the same topic with more partitions.
func (t *topicInfo) grewTo(other *topicInfo) bool {
	return t.id == other.id && t.partitions < other.partitions
}

// discovery is the body of GET /v1/brokers.
type discovery struct {
	Names      []string `json:"names"`
	Ordinals   []int32  `json:"ordinals"`
	ClientPort int      `json:"clientPort"`
	Self       *int32   `json:"self"`
}

// parseBrokers reads the body of GET /v1/brokers. With secure, all addresses use TLS: the
// configuration decides this, so that no response can downgrade a connection.
func parseBrokers(body []byte, secure bool) (*brokerSet, error) {
	var d discovery
	if err := json.Unmarshal(body, &d); err != nil {
		return nil, fmt.Errorf("client: decode the GET /v1/brokers response: %w", err)
	}
	if len(d.Names) == 0 || len(d.Names) != len(d.Ordinals) || len(d.Names) > maxParts || d.ClientPort < 1 || d.ClientPort > 65535 {
		return nil, errors.New("client: the GET /v1/brokers response is not from a Skein broker")
	}
	s := &brokerSet{ordinals: d.Ordinals, names: d.Names, addrs: make(map[int32]string, len(d.Names))}
	for i, o := range d.Ordinals {
		s.addrs[o] = net.JoinHostPort(d.Names[i], strconv.Itoa(d.ClientPort))
		if secure {
			s.addrs[o] = overTLS + s.addrs[o]
		}
	}
	return s, nil
}

const (
	metaAge      = 30 * time.Second       // what is older is looked up again, in the background
	metaPause    = 100 * time.Millisecond // between two look-ups
	metaIdle     = 10 * time.Minute       // a topic that nobody asked for in that time is forgotten
	metaParallel = 4                      // topics that are looked up at a time
	lookTime     = 5 * time.Second        // for one look-up

	quickLookTime = 300 * time.Millisecond // for the first attempt of a refresh
)

// metadata is what the client knows of the cluster.
type metadata struct {
	growths atomic.Uint64 // counts added partitions, so that producers notice them without taking mu
	latency atomic.Int64  // duration of the last successful request for the broker list

	mu     sync.Mutex
	set    *brokerSet             // under mu, nil at first
	at     time.Time              // under mu: when the last round began
	topics map[string]*topicEntry // under mu
	ahead  time.Duration          // under mu: by how much the clock of the brokers is before ours, where that is much; else 0
	round  *flight                // under mu: the round that is running or waits for its time; nil: none
}

// topicEntry is a topic that somebody asked for. Its fields are under metadata.mu.
type topicEntry struct {
	info  *topicInfo // nil: not known
	asked time.Time
	look  *flight // nil: none is running
}

// flight is a look-up that several may wait for.
type flight struct {
	done chan struct{}
	err  error // once done is closed
}

func (f *flight) wait(ctx context.Context) error {
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *metadata) init() { m.topics = map[string]*topicEntry{} }

func (m *metadata) known() *brokerSet {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.set
}

func (m *metadata) addr(ordinal int32) (string, bool) {
	if set := m.known(); set != nil {
		addr, ok := set.addrs[ordinal]
		return addr, ok
	}
	return "", false
}

// brokers are the brokers of the cluster, as they were at most half a minute ago where they could be asked.
func (c *Client) brokers(ctx context.Context) (*brokerSet, error) {
	m := &c.meta
	m.mu.Lock()
	set, stale := m.set, time.Since(m.at) > metaAge
	m.mu.Unlock()
	if set != nil && !stale {
		return set, nil
	}
	f := c.lookUp()
	if set != nil {
		return set, nil
	}
	if err := f.wait(ctx); err != nil {
		return nil, err
	}
	return m.known(), nil
}

// refresh says that something did not stand where it should: the brokers and the topics in use are looked up again, soon.
func (c *Client) refresh() { c.lookUp() }

// lookUp starts a round, at most one each metaPause, or joins the one that has not begun.
func (c *Client) lookUp() *flight {
	m := &c.meta
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.round != nil {
		return m.round
	}
	f := &flight{done: make(chan struct{})}
	pauseFor := metaPause - time.Since(m.at)
	m.at = time.Now().Add(max(pauseFor, 0))
	started := c.tasks.start(func(ctx context.Context) {
		if pauseFor > 0 && pause(ctx, pauseFor) != nil {
			m.land(f, ErrClosed)
			return
		}
		m.land(f, c.lookAround(ctx))
	})
	if !started {
		f.err = ErrClosed
		close(f.done)
		return f
	}
	m.round = f
	return f
}

func (m *metadata) land(f *flight, err error) {
	m.mu.Lock()
	m.round = nil
	m.mu.Unlock()
	f.err = err
	close(f.done)
}

// lookAround asks for the brokers and for the topics in use.
func (c *Client) lookAround(ctx context.Context) error {
	set, err := c.askBrokers(ctx)
	if err != nil {
		c.log.Debug("failed to refresh the broker list", "error", err)
		return err
	}
	m := &c.meta
	m.mu.Lock()
	if m.set == nil || !slices.Equal(m.set.names, set.names) || !slices.Equal(m.set.ordinals, set.ordinals) {
		if m.set != nil {
			c.log.Info("broker list changed", "brokers", len(set.names))
		}
		m.set = set
	}
	var names []string
	for name, e := range m.topics {
		if time.Since(e.asked) > metaIdle && e.look == nil {
			delete(m.topics, name)
			continue
		}
		names = append(names, name)
	}
	m.mu.Unlock()
	c.lookUpTopics(ctx, names)
	return nil
}

// lookUpTopics asks for topics, several at a time. Whoever needs one that fails asks again.
func (c *Client) lookUpTopics(ctx context.Context, names []string) {
	work := make(chan string)
	var wg sync.WaitGroup
	for range min(metaParallel, len(names)) {
		wg.Go(func() {
			for name := range work {
				_ = c.lookUpTopic(name).wait(ctx)
			}
		})
	}
	for _, name := range names {
		work <- name
	}
	close(work)
	wg.Wait()
}

// clockTolerance is how far clocks may be apart without consequences. Brokers refuse batches that were made an hour after now.
const clockTolerance = 10 * time.Minute

// noteClock compares the clock of a broker with ours.
func (m *metadata) noteClock(date string, now time.Time) {
	at, err := http.ParseTime(date)
	if err != nil {
		return
	}
	ahead := at.Sub(now.Round(0))
	if ahead.Abs() < clockTolerance {
		ahead = 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ahead = ahead
}

// clock is what is to be added to our clock, so that brokers take it for now.
func (m *metadata) clock() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ahead
}

func (c *Client) askBrokers(ctx context.Context) (*brokerSet, error) {
	var first error
	timeouts := slices.Repeat([]time.Duration{lookTime}, len(c.candidates()))
	if len(timeouts) > 1 && c.meta.known() != nil {
		// The broker whose silence caused this refresh may be the first candidate. A new TLS
		// connection takes up to four round trips.
		timeouts = slices.Insert(timeouts, 0, min(lookTime, quickLookTime+4*time.Duration(c.meta.latency.Load())))
	}
	for _, timeout := range timeouts {
		began := time.Now()
		a, err := c.send(ctx, anySeed, &call{method: http.MethodGet, path: brokersPath, within: timeout})
		if err == nil {
			c.meta.latency.Store(int64(time.Since(began)))
			c.meta.noteClock(a.header.Get("Date"), time.Now())
			return parseBrokers(a.body, slices.ContainsFunc(c.links.seeds, isTLS))
		}
		if isDenied(err) {
			return nil, err
		}
		if first == nil {
			first = err
		}
		if ctx.Err() != nil {
			break
		}
	}
	return nil, first
}

// topic is what is known of a topic. One that is not known is asked for; then an error is of that one attempt, and is
// ErrUnknownTopic where there is none of that name (a broker that has just started may err).
func (c *Client) topic(ctx context.Context, name string) (*topicInfo, error) {
	if _, err := c.brokers(ctx); err != nil {
		return nil, err
	}
	m := &c.meta
	m.mu.Lock()
	e := m.topics[name]
	if e == nil {
		e = &topicEntry{}
		m.topics[name] = e
	}
	e.asked = time.Now()
	info := e.info
	m.mu.Unlock()
	if info != nil {
		return info, nil
	}
	if err := c.lookUpTopic(name).wait(ctx); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.info == nil {
		return nil, fmt.Errorf("client: %w %q: it was just deleted", ErrUnknownTopic, name)
	}
	return e.info, nil
}

// lookUpTopic asks for one topic, or joins who does.
func (c *Client) lookUpTopic(name string) *flight {
	m := &c.meta
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.topics[name]
	if e == nil {
		e = &topicEntry{asked: time.Now()}
		m.topics[name] = e
	}
	if e.look != nil {
		return e.look
	}
	f := &flight{done: make(chan struct{})}
	started := c.tasks.start(func(ctx context.Context) {
		info, err := c.askTopic(ctx, anySeed, name)
		m.mu.Lock()
		switch {
		case err == nil && e.info != nil && info.grewTo(e.info): // the broker is behind
		case err == nil:
			if e.info != nil && e.info.grewTo(info) {
				m.growths.Add(1)
			}
			e.info = info
		case errors.Is(err, ErrUnknownTopic):
			e.info = nil
		}
		e.look = nil
		m.mu.Unlock()
		f.err = err
		close(f.done)
	})
	if !started {
		f.err = ErrClosed
		close(f.done)
		return f
	}
	e.look = f
	return f
}

func (c *Client) askTopic(ctx context.Context, to target, name string) (*topicInfo, error) {
	a, err := c.send(ctx, to, &call{method: http.MethodGet, path: "/v1/topics/" + url.PathEscape(name), within: lookTime})
	if err != nil {
		return nil, err
	}
	info, err := parseTopic(name, a.body)
	if err != nil {
		return nil, err
	}
	return info, c.observeTopic(name, info.id)
}

// parseTopic reads the description of a topic.
func parseTopic(name string, body []byte) (*topicInfo, error) {
	var d struct {
		ID              string
		Partitions      int
		EffectiveConfig struct {
			MaxRecordBytes int
			Partitioner    string
		}
		Logs []struct {
			Partition int
			Leader    *int32
		}
	}
	if err := json.Unmarshal(body, &d); err != nil {
		return nil, fmt.Errorf("client: decode the metadata of topic %q: %w", name, err)
	}
	if d.Partitions < 1 || d.Partitions > maxParts {
		return nil, fmt.Errorf("client: the metadata of topic %q has %d partitions", name, d.Partitions)
	}
	t := &topicInfo{name: name, id: d.ID, partitions: d.Partitions, maxRecordBytes: d.EffectiveConfig.MaxRecordBytes}
	t.partitioner = cmp.Or(d.EffectiveConfig.Partitioner, "ring")
	t.leaders = slices.Repeat([]int32{-1}, d.Partitions)
	for _, l := range d.Logs {
		if l.Leader != nil && l.Partition >= 0 && l.Partition < d.Partitions {
			t.leaders[l.Partition] = *l.Leader
		}
	}
	return t, nil
}

// leads notes who leads a partition, as an answer said; -1 says that nobody is known to.
func (m *metadata) leads(topic string, partition, ordinal int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.topics[topic]
	if e == nil || e.info == nil || int(partition) >= e.info.partitions || partition < 0 || e.info.leaders[partition] == ordinal {
		return
	}
	info := *e.info
	info.leaders = slices.Clone(info.leaders)
	info.leaders[partition] = ordinal
	e.info = &info
}

// leader is what is known of a topic without asking, and who leads a partition of it; -1, nil when nothing is. What is old is
// looked up in the background.
func (c *Client) leader(topic string, partition int32) (int32, *topicInfo) {
	m := &c.meta
	now := time.Now()
	m.mu.Lock()
	stale := now.Sub(m.at) > metaAge
	e := m.topics[topic]
	if e == nil {
		e = &topicEntry{}
		m.topics[topic] = e
	}
	e.asked = now
	info := e.info
	m.mu.Unlock()
	if stale {
		c.refresh()
	}
	if info == nil || int(partition) >= info.partitions {
		return -1, info
	}
	return info.leaders[partition], info
}
