package read

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
)

// A shared reader fetches and encodes every record. A filtered stream's own reader leaves the records
// that do not match at their leader, which is much cheaper on a busy topic. A feed therefore runs only
// for two streams without a filter, or for eight streams of any kind. Below crowdWeight, it also pauses
// if it fetches maxExcess bytes in a lagInterval more than its subscribers' own readers would.
const (
	filteredWeight   = 1
	unfilteredWeight = 4
	sharingWeight    = 8
	crowdWeight      = 64

	maxExcess = 4 * StreamBatch
)

// At most maxStarting streams of a feed start their own readers at a time. Each counts until it has
// joined, but at most for startingTime, so that slow clients and long backlogs keep no others waiting.
const (
	maxStarting  = 128
	startingTime = 250 * time.Millisecond
)

const (
	// pauseTime is how long a feed stops if it lags, or exceeds maxExcess.
	pauseTime = 5 * time.Second

	lagInterval = time.Second
	// maxLaggingWeight is the default of max-streams. If a feed's members weigh more, they wait for it
	// when it lags, because their own readers would overload the brokers.
	maxLaggingWeight = 1000
)

// feedKey identifies the streams that can share a reader.
type feedKey struct {
	topic       uuid.UUID
	name        string // differs once the topic is retired
	partitions  string // empty for all
	raw, decode bool
}

// feed is the reader that such streams share. The package comment describes it.
type feed struct {
	s        *Service
	key      feedKey
	starting chan struct{} // semaphore; see maxStarting
	turn     chan struct{} // held by run, so that a new reader waits for the one that is stopping

	weight atomic.Int64 // of all members; changes under Service.feedsMu
	stop   func()       // ends the reader; nil if none was started; under Service.feedsMu

	mu        sync.Mutex
	reader    *partitionReader // nil unless it is running; its position moves only under mu
	audiences audienceIndex

	ready            []*member // that no writer has visited since their last delivery; under mu
	isWriterStarting bool      // under mu

	pause       func()       // ends the current call of read; under mu
	excessBytes int          // since the last check of watchLag; see maxExcess; under mu
	isLagging   bool         // under mu
	readBytes   atomic.Int64 // since the last check of watchLag
}

// enterFeed makes st a member of its feed, and starts the feed's reader if it has become worthwhile.
// The caller must call exitFeed.
func (s *Service) enterFeed(st *Stream, q *core.StreamRequest) *member {
	key := feedKey{topic: q.Topic.ID, name: q.Topic.Name, raw: q.Encoding.Raw, decode: q.Encoding.NewDecoder != nil}
	if !q.AllPartitions {
		key.partitions = fmt.Sprint(q.Partitions)
	}
	m := &member{st: st, filter: q.Filter, weight: unfilteredWeight, wake: make(chan struct{}, 1)}
	if q.Filter != nil {
		m.weight = filteredWeight
	}

	s.feedsMu.Lock()
	defer s.feedsMu.Unlock()
	f := s.feeds[key]
	if f == nil {
		f = &feed{s: s, key: key, starting: make(chan struct{}, maxStarting), turn: make(chan struct{}, 1)}
		f.audiences = audienceIndex{members: map[*member]struct{}{}, byName: map[string]*audience{}, byTerm: map[string][]*audience{}}
		s.feeds[key] = f
	}
	m.feed = f
	weight := f.weight.Add(m.weight)
	if weight >= sharingWeight && f.stop == nil {
		r := &partitionReader{s: s, topic: new(q.Topic), encoding: q.Unfiltered, all: q.AllPartitions, sink: f}
		r.id.Topic = core.TopicPrefix(q.Topic.ID)
		for _, p := range q.Partitions {
			r.id.Partitions = append(r.id.Partitions, core.PartitionPosition{Partition: p})
		}
		// The reader outlives this stream and its credentials. Each member is authorized by itself.
		ctx := core.WithCaller(context.Background(), core.BrokerCaller)
		f.stop = start(ctx, func(ctx context.Context) { f.run(ctx, r) })
	}
	return m
}

// exitFeed removes m from its feed, and stops the feed's reader if too few members remain.
func (s *Service) exitFeed(m *member) {
	f := m.feed
	f.mu.Lock()
	f.drop(m, nil)
	f.mu.Unlock()

	var stop func()
	s.feedsMu.Lock()
	weight := f.weight.Add(-m.weight)
	if weight < sharingWeight {
		stop = f.stop
		f.stop = nil
	}
	if weight == 0 {
		delete(s.feeds, f.key)
	}
	s.feedsMu.Unlock()
	if stop != nil {
		stop()
	}
}

// run reads from the ends of r's partitions until ctx ends. While it pauses, the members read by themselves.
func (f *feed) run(ctx context.Context, r *partitionReader) {
	select {
	case f.turn <- struct{}{}:
	case <-ctx.Done(): // its successor may have taken the turn first
		return
	}
	defer func() { <-f.turn }()

	for pause := time.Duration(0); wait.Sleep(ctx, pause); {
		pause = StreamCheckInterval
		ends, err := r.ends(ctx)
		if err == nil {
			r.advance(ends)
			f.read(ctx, r)
			pause = pauseTime
		}
	}
}

// read runs r until ctx ends or the feed pauses, and then drops all members.
func (f *feed) read(ctx context.Context, r *partitionReader) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f.mu.Lock()
	f.reader = r
	f.pause = cancel
	f.excessBytes = 0
	f.mu.Unlock()

	stop := start(ctx, func(ctx context.Context) { f.watchLag(ctx, r) })
	r.loops(ctx)
	stop()

	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropAll(r.position())
	f.reader = nil
}

// watchLag pauses the feed if r takes over lagInterval to reach where the logs ended. r gets one batch
// per round trip, so it can be slower than readers whose leaders filter for them. After the pause, the
// feed takes no subscribers until r has been seen to keep up.
func (f *feed) watchLag(ctx context.Context, r *partitionReader) {
	var ends position
	for wait.Sleep(ctx, lagInterval) {
		isBusy := f.readBytes.Swap(0) >= StreamBatch/4 // otherwise its speed is not what holds it back
		f.mu.Lock()
		f.excessBytes = 0
		if !isBusy || ends != nil {
			isBehind := isBusy && !r.position().hasReached(ends)
			f.isLagging = isBehind && f.weight.Load() <= maxLaggingWeight
			if f.isLagging {
				f.pause()
			}
		}
		f.mu.Unlock()
		ends = nil
		if isBusy {
			ends, _ = r.ends(ctx) // without them, the next check changes nothing
		}
	}
}

// Deliver implements eventSink. It never waits for a member.
func (f *feed) Deliver(_ context.Context, body []byte) bool {
	f.readBytes.Add(int64(len(body)))
	f.mu.Lock()
	defer f.mu.Unlock()
	f.excessBytes += len(body)
	f.dispatch(body)
	f.ensureWriter()
	isWasteful := f.excessBytes > maxExcess && f.audiences.weight < crowdWeight
	if isWasteful && !f.isLagging { // a feed that lags has no subscribers while it tries to keep up
		f.pause()
	}
	return true
}

// Finish implements eventSink. A member that is not subscribed has its own reader, which notices too.
func (f *feed) Finish(why string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for m := range f.audiences.members {
		m.st.Finish(why)
	}
}

// dispatch moves the reader past a batch, and queues its records for the members that want them. The
// caller holds mu.
func (f *feed) dispatch(body []byte) {
	from := f.reader.position()
	if !f.s.queued.Allows(f.key.name, int64(len(body))) {
		for m := range f.audiences.members {
			if len(m.queue) > 0 { // the slow members make room for the others
				f.drop(m, from)
			}
		}
	}
	var matched []*audience
	for rest := body; len(rest) > 0; {
		it, next, err := core.NextEvent(rest)
		if err != nil {
			panic("read: a feed received events that were neither built locally nor checked")
		}
		event := rest[:len(rest)-len(next)]
		rest = next
		switch {
		case it.Kind == core.EventAdvance:
			f.reader.Moved(it)
		case it.Kind == core.EventSkipped: // each member must report the part that it has missed
			f.reader.Moved(it)
			f.dropAll(from)
		case f.reader.Take(it):
			err = f.audiences.match(it.Data, func(a *audience) {
				if a.pending == nil {
					a.pending = &delivery{from: from}
					matched = append(matched, a)
				}
				f.add(a.pending, event)
			})
			if err != nil { // the members' own readers filter records before they are encoded
				f.dropAll(from)
			}
		}
	}
	for _, a := range matched {
		f.enqueue(a)
	}
}

// dropAll drops every subscribed member. The caller holds mu.
func (f *feed) dropAll(at position) {
	for m := range f.audiences.members {
		f.drop(m, at)
	}
}
