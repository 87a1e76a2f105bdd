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
// that do not match at their leader, which is much cheaper on a busy topic. It therefore runs only
// for two streams without a filter, or for eight streams of any kind. Below crowdWeight, it also pauses
// if it fetches maxExcess bytes in a lagInterval more than its subscribers' own readers would.
const (
	filteredWeight   = 1
	unfilteredWeight = 4
	sharingWeight    = 8
	crowdWeight      = 64

	maxExcess = 4 * StreamBatch
)

// At most maxStarting streams of a shared reader start their own readers at a time. Each counts until it has
// joined, but at most for startingTime, so that slow clients and long backlogs keep no others waiting.
const (
	maxStarting  = 128
	startingTime = 250 * time.Millisecond
)

const (
	// pauseTime is how long a shared reader stops if it lags, or exceeds maxExcess.
	pauseTime = 5 * time.Second

	lagInterval = time.Second
	// maxLaggingWeight is the default of max-streams. If a shared reader's members weigh more, they wait for it
	// when it lags, because their own readers would overload the brokers.
	maxLaggingWeight = 1000
)

// sharingKey identifies the streams that can share a reader.
type sharingKey struct {
	topic       uuid.UUID
	name        string // differs once the topic is retired
	partitions  string // empty for all
	raw, decode bool
}

// sharedReader reads for such streams. The package comment describes it.
type sharedReader struct {
	s        *Service
	key      sharingKey
	starting chan struct{} // semaphore; see maxStarting
	turn     chan struct{} // held by run, so that a new reader waits for the one that is stopping

	weight atomic.Int64 // of all members; changes under Service.sharedMu
	stop   func()       // ends the reader; nil if none was started; under Service.sharedMu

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

// enterShared makes st a member of its shared reader, and starts the shared reader's reader if it has become worthwhile.
// The caller must call exitShared.
func (s *Service) enterShared(st *Stream, q *core.StreamRequest) *member {
	key := sharingKey{topic: q.Topic.ID, name: q.Topic.Name, raw: q.Encoding.Raw, decode: q.Encoding.NewDecoder != nil}
	if !q.AllPartitions {
		key.partitions = fmt.Sprint(q.Partitions)
	}
	m := &member{st: st, filter: q.Filter, weight: unfilteredWeight, wake: make(chan struct{}, 1)}
	if q.Filter != nil {
		m.weight = filteredWeight
	}

	s.sharedMu.Lock()
	defer s.sharedMu.Unlock()
	sr := s.shared[key]
	if sr == nil {
		sr = &sharedReader{s: s, key: key, starting: make(chan struct{}, maxStarting), turn: make(chan struct{}, 1)}
		sr.audiences = audienceIndex{members: map[*member]struct{}{}, byName: map[string]*audience{}, byTerm: map[string][]*audience{}}
		s.shared[key] = sr
	}
	m.shared = sr
	weight := sr.weight.Add(m.weight)
	if weight >= sharingWeight && sr.stop == nil {
		r := &partitionReader{s: s, topic: new(q.Topic), encoding: q.Unfiltered, all: q.AllPartitions, sink: sr}
		r.id.Topic = core.TopicPrefix(q.Topic.ID)
		for _, p := range q.Partitions {
			r.id.Partitions = append(r.id.Partitions, core.PartitionPosition{Partition: p})
		}
		// The reader outlives this stream and its credentials. Each member is authorized by itself.
		ctx := core.WithCaller(context.Background(), core.BrokerCaller)
		sr.stop = start(ctx, func(ctx context.Context) { sr.run(ctx, r) })
	}
	return m
}

// exitShared removes m from its shared reader, and stops the shared reader's reader if too few members remain.
func (s *Service) exitShared(m *member) {
	sr := m.shared
	sr.mu.Lock()
	sr.drop(m, nil)
	sr.mu.Unlock()

	var stop func()
	s.sharedMu.Lock()
	weight := sr.weight.Add(-m.weight)
	if weight < sharingWeight {
		stop = sr.stop
		sr.stop = nil
	}
	if weight == 0 {
		delete(s.shared, sr.key)
	}
	s.sharedMu.Unlock()
	if stop != nil {
		stop()
	}
}

// run reads from the ends of r's partitions until ctx ends. While it pauses, the members read by themselves.
func (sr *sharedReader) run(ctx context.Context, r *partitionReader) {
	select {
	case sr.turn <- struct{}{}:
	case <-ctx.Done(): // its successor may have taken the turn first
		return
	}
	defer func() { <-sr.turn }()

	for pause := time.Duration(0); wait.Sleep(ctx, pause); {
		pause = StreamCheckInterval
		ends, err := r.ends(ctx)
		if err == nil {
			r.advance(ends)
			sr.read(ctx, r)
			pause = pauseTime
		}
	}
}

// read runs r until ctx ends or the shared reader pauses, and then drops all members.
func (sr *sharedReader) read(ctx context.Context, r *partitionReader) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sr.mu.Lock()
	sr.reader = r
	sr.pause = cancel
	sr.excessBytes = 0
	sr.mu.Unlock()

	stop := start(ctx, func(ctx context.Context) { sr.watchLag(ctx, r) })
	r.loops(ctx)
	stop()

	sr.mu.Lock()
	defer sr.mu.Unlock()
	sr.dropAll(r.position())
	sr.reader = nil
}

// watchLag pauses the shared reader if r takes over lagInterval to reach where the logs ended. r gets one batch
// per round trip, so it can be slower than readers whose leaders filter for them. After the pause, the
// shared reader takes no subscribers until r has been seen to keep up.
func (sr *sharedReader) watchLag(ctx context.Context, r *partitionReader) {
	var ends position
	for wait.Sleep(ctx, lagInterval) {
		isBusy := sr.readBytes.Swap(0) >= StreamBatch/4 // otherwise its speed is not what holds it back
		sr.mu.Lock()
		sr.excessBytes = 0
		if !isBusy || ends != nil {
			isBehind := isBusy && !r.position().hasReached(ends)
			sr.isLagging = isBehind && sr.weight.Load() <= maxLaggingWeight
			if sr.isLagging {
				sr.pause()
			}
		}
		sr.mu.Unlock()
		ends = nil
		if isBusy {
			ends, _ = r.ends(ctx) // without them, the next check changes nothing
		}
	}
}

// Deliver implements eventSink. It never waits for a member.
func (sr *sharedReader) Deliver(_ context.Context, body []byte) bool {
	sr.readBytes.Add(int64(len(body)))
	sr.mu.Lock()
	defer sr.mu.Unlock()
	sr.excessBytes += len(body)
	sr.dispatch(body)
	sr.ensureWriter()
	isWasteful := sr.excessBytes > maxExcess && sr.audiences.weight < crowdWeight
	if isWasteful && !sr.isLagging { // a shared reader that lags has no subscribers while it tries to keep up
		sr.pause()
	}
	return true
}

// Finish implements eventSink. A member that is not subscribed has its own reader, which notices too.
func (sr *sharedReader) Finish(why string) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	for m := range sr.audiences.members {
		m.st.Finish(why)
	}
}

// dispatch moves the reader past a batch, and queues its records for the members that want them. The
// caller holds mu.
func (sr *sharedReader) dispatch(body []byte) {
	from := sr.reader.position()
	if !sr.s.queued.Allows(sr.key.name, int64(len(body))) {
		for m := range sr.audiences.members {
			if len(m.queue) > 0 { // the slow members make room for the others
				sr.drop(m, from)
			}
		}
	}
	var matched []*audience
	for rest := body; len(rest) > 0; {
		it, next, err := core.NextEvent(rest)
		if err != nil {
			panic("read: a shared reader received events that were neither built locally nor checked")
		}
		event := rest[:len(rest)-len(next)]
		rest = next
		switch {
		case it.Kind == core.EventAdvance:
			sr.reader.Moved(it)
		case it.Kind == core.EventSkipped: // each member must report the part that it has missed
			sr.reader.Moved(it)
			sr.dropAll(from)
		case sr.reader.Take(it):
			err = sr.audiences.match(it.Data, func(a *audience) {
				if a.pending == nil {
					a.pending = &delivery{from: from}
					matched = append(matched, a)
				}
				sr.add(a.pending, event)
			})
			if err != nil { // the members' own readers filter records before they are encoded
				sr.dropAll(from)
			}
		}
	}
	for _, a := range matched {
		sr.enqueue(a)
	}
}

// dropAll drops every subscribed member. The caller holds mu.
func (sr *sharedReader) dropAll(at position) {
	for m := range sr.audiences.members {
		sr.drop(m, at)
	}
}
