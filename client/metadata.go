package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// brokerSet is the parsed response of GET /v1/brokers. It is immutable.
type brokerSet struct {
	ordinals []int32          // in ring order
	names    []string         // in ring order
	addrs    map[int32]string // host:port by ordinal
}

// topicInfo is the parsed response of GET /v1/topics/{topic}. It is immutable.
type topicInfo struct {
	id             string // changes when the topic is deleted and re-created
	partitions     int
	partitioner    string
	leaders        []int32 // ordinal by partition; -1 if unknown
	maxRecordBytes int     // 0 if the broker did not report it
	keepsKeyOrder  bool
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
			s.addrs[o] = httpsPrefix + s.addrs[o]
		}
	}
	return s, nil
}

const (
	metadataMaxAge     = 30 * time.Second // older metadata is refreshed in the background
	minRefreshInterval = 100 * time.Millisecond
	topicIdleTimeout   = 10 * time.Minute // a topic that is unused for this long is evicted
	maxParallelLookups = 4
	lookupTimeout      = 5 * time.Second

	quickLookupTimeout = 300 * time.Millisecond // for the first attempt of a refresh
)

// metadata caches the cluster's brokers and the topics in use. mu guards the fields below it.
type metadata struct {
	growths atomic.Uint64 // counts added partitions, so that producers notice them without taking mu
	latency atomic.Int64  // duration of the last successful request for the broker list

	mu         sync.Mutex
	set        *brokerSet // nil before the first refresh
	refreshed  time.Time  // start of the last refresh
	topics     map[string]*topicEntry
	clockSkew  time.Duration // the brokers' clock minus ours; 0 if within clockTolerance
	refreshing *lookup       // the running or scheduled refresh, or nil
}

// topicEntry is a cached topic. metadata.mu guards its fields.
type topicEntry struct {
	info   *topicInfo // nil if unknown
	used   time.Time
	lookup *lookup // the running lookup, or nil
}

// lookup is a metadata request that several callers may wait for.
type lookup struct {
	done chan struct{}
	err  error // valid once done is closed
}

func (f *lookup) wait(ctx context.Context) error {
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// entry returns the entry of a topic, and adds it if it is missing. The caller holds mu.
func (m *metadata) entry(topic string) *topicEntry {
	e := m.topics[topic]
	if e == nil {
		e = &topicEntry{used: time.Now()}
		m.topics[topic] = e
	}
	return e
}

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

// brokers returns the cached broker list, and refreshes it in the background if it is stale. It
// waits only if there is none yet.
func (c *Client) brokers(ctx context.Context) (*brokerSet, error) {
	m := &c.meta
	m.mu.Lock()
	set, stale := m.set, time.Since(m.refreshed) > metadataMaxAge
	m.mu.Unlock()
	if set != nil && !stale {
		return set, nil
	}
	f := c.refresh()
	if set != nil {
		return set, nil
	}
	err := f.wait(ctx)
	if err == nil {
		return m.known(), nil
	}
	last := c.lastFailure.Load()
	if last != nil && err == ctx.Err() { // the refresh is still trying other servers
		return nil, fmt.Errorf("%w; last failure: %v", err, last)
	}
	return nil, err
}

// refresh returns the running or scheduled refresh of the brokers and the topics in use, or schedules
// one. Refreshes start at least minRefreshInterval apart.
func (c *Client) refresh() *lookup {
	m := &c.meta
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.refreshing != nil {
		return m.refreshing
	}
	pauseFor := minRefreshInterval - time.Since(m.refreshed)
	m.refreshed = time.Now().Add(max(pauseFor, 0))
	return c.startLookup(&m.refreshing, func(ctx context.Context) error {
		if pauseFor > 0 && pause(ctx, pauseFor) != nil {
			return ErrClosed
		}
		return c.refreshMetadata(ctx)
	})
}

// startLookup runs fetch in the background, and keeps its lookup in running until it has ended. The caller
// holds metadata.mu, which guards running.
func (c *Client) startLookup(running **lookup, fetch func(context.Context) error) *lookup {
	f := &lookup{done: make(chan struct{})}
	started := c.tasks.start(func(ctx context.Context) {
		f.err = fetch(ctx)
		c.meta.mu.Lock()
		*running = nil
		c.meta.mu.Unlock()
		close(f.done)
	})
	if !started {
		f.err = ErrClosed
		close(f.done)
		return f
	}
	*running = f
	return f
}

// refreshMetadata fetches the brokers and the topics in use, and evicts unused topics.
func (c *Client) refreshMetadata(ctx context.Context) error {
	set, err := c.fetchBrokers(ctx)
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
		if time.Since(e.used) > topicIdleTimeout && e.lookup == nil {
			delete(m.topics, name)
			continue
		}
		names = append(names, name)
	}
	m.mu.Unlock()
	c.lookUpTopics(ctx, names)
	return nil
}

// lookUpTopics looks up topics concurrently. It ignores errors, because a caller that needs a topic
// repeats the lookup.
func (c *Client) lookUpTopics(ctx context.Context, names []string) {
	work := make(chan string)
	var wg sync.WaitGroup
	for range min(maxParallelLookups, len(names)) {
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

// clockTolerance is the clock skew that needs no correction. Brokers reject batches whose
// timestamps are more than an hour in the future.
const clockTolerance = 10 * time.Minute

// observeClock updates clockSkew from the Date header of a response.
func (m *metadata) observeClock(date string, now time.Time) {
	at, err := http.ParseTime(date)
	if err != nil {
		return
	}
	skew := at.Sub(now.Round(0))
	if skew.Abs() < clockTolerance {
		skew = 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clockSkew = skew
}

// skew returns the duration to add to the local clock to obtain the brokers' time.
func (m *metadata) skew() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.clockSkew
}

func (c *Client) fetchBrokers(ctx context.Context) (*brokerSet, error) {
	var first error
	patient := call{method: http.MethodGet, path: brokersPath, timeout: lookupTimeout}
	attempts := slices.Repeat([]call{patient}, len(c.candidates()))
	if len(attempts) > 1 && c.meta.known() != nil {
		// The broker whose silence caused this refresh may be the first candidate. A new TLS
		// connection takes up to four round trips.
		quick := patient
		quick.timeout = min(lookupTimeout, quickLookupTimeout+4*time.Duration(c.meta.latency.Load()))
		quick.optional = true
		attempts = slices.Insert(attempts, 0, quick)
	}
	for _, attempt := range attempts {
		began := time.Now()
		res, err := c.send(ctx, anySeed, &attempt)
		if err == nil {
			c.meta.latency.Store(int64(time.Since(began)))
			c.meta.observeClock(res.header.Get("Date"), time.Now())
			return parseBrokers(res.body, slices.ContainsFunc(c.endpoints.seeds, isTLS))
		}
		if isDenied(err) {
			return nil, err
		}
		first = cmp.Or(first, err)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, first
}

// topic returns a topic's cached metadata, or looks it up once. The error matches ErrUnknownTopic
// if the topic does not exist, which a broker that has just started may report wrongly.
func (c *Client) topic(ctx context.Context, name string) (*topicInfo, error) {
	if _, err := c.brokers(ctx); err != nil {
		return nil, err
	}
	m := &c.meta
	m.mu.Lock()
	e := m.entry(name)
	e.used = time.Now()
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

// lookUpTopic starts a lookup of a topic, or returns the one that is running.
func (c *Client) lookUpTopic(name string) *lookup {
	m := &c.meta
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.entry(name)
	if e.lookup != nil {
		return e.lookup
	}
	return c.startLookup(&e.lookup, func(ctx context.Context) error {
		info, err := c.fetchTopic(ctx, anySeed, name)
		m.mu.Lock()
		defer m.mu.Unlock()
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
		return err
	})
}

func (c *Client) fetchTopic(ctx context.Context, to target, name string) (*topicInfo, error) {
	res, err := c.send(ctx, to, &call{method: http.MethodGet, path: topicPath(name), timeout: lookupTimeout})
	if err != nil {
		return nil, err
	}
	info, err := parseTopic(name, res.body)
	if err != nil {
		return nil, err
	}
	return info, c.observeTopic(name, info.id)
}

// parseTopic parses the body of GET /v1/topics/{topic}.
func parseTopic(name string, body []byte) (*topicInfo, error) {
	var d struct {
		ID              string
		Partitions      int
		EffectiveConfig struct {
			MaxRecordBytes int
			Partitioner    string
			KeepKeyOrder   bool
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
	t := &topicInfo{id: d.ID, partitions: d.Partitions, maxRecordBytes: d.EffectiveConfig.MaxRecordBytes}
	t.keepsKeyOrder = d.EffectiveConfig.KeepKeyOrder
	t.partitioner = cmp.Or(d.EffectiveConfig.Partitioner, "ring")
	t.leaders = slices.Repeat([]int32{-1}, d.Partitions)
	for _, l := range d.Logs {
		if l.Leader != nil && l.Partition >= 0 && l.Partition < d.Partitions {
			t.leaders[l.Partition] = *l.Leader
		}
	}
	return t, nil
}

// setLeader records the partition leader that a response named; -1 means unknown.
func (m *metadata) setLeader(topic string, partition, ordinal int32) {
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

// leader returns a partition's cached leader, or -1, and its topic's cached metadata, or nil. It
// never waits, and refreshes stale metadata in the background.
func (c *Client) leader(topic string, partition int32) (int32, *topicInfo) {
	m := &c.meta
	now := time.Now()
	m.mu.Lock()
	stale := now.Sub(m.refreshed) > metadataMaxAge
	e := m.entry(topic)
	e.used = now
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
