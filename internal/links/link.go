package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/cutover"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/links/standby"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	requestTimeout = 15 * time.Second // of a request to the source
	retryDelay     = 200 * time.Millisecond
	openInterval   = 500 * time.Millisecond // between scans of the catalog for partitions to mirror
	locateInterval = 5 * time.Second
	electionTime   = 30 * time.Second // for which a mirror asks for a missing leader every retryDelay
	startInterval  = 2 * time.Second  // between moves of log starts
	noBroker       = -1
)

// link is one link on one broker.
type link struct {
	source.Link
	s      *Service
	log    zerolog.Logger
	src    *source.Source // may be used once ready is set
	ready  atomic.Bool
	syncer syncer
	copier schemaCopier

	rescan, relocate signal
	recopy           progressLanes
	memory           *fetchMemory

	mu       sync.Mutex // guards the rest, and the mirrors
	mirrors  map[topology.LogID]*mirror
	workers  map[int32]*worker // by the ID of a source broker
	resumeAt time.Time         // of fetches, under the rate limit

	refetchAt time.Time // when blocked mirrors may fetch again (refetch.go)

	cleared    time.Time            // when the last checkHistory that passed began
	sign       string               // that the source went back in time, or ""
	openAtSign int                  // countOpening when sign was set
	topicSigns map[uuid.UUID]string // the signs that the last sync on this broker found, by mirror

	queued     int            // bytes of unfinished forwards
	queuedFrom map[string]int // the same by principal
	held       map[producerKey]heldSequence
}

// worker is shared by the goroutines that talk to one source broker.
type worker struct {
	fetch, send signal
	isPolling   atomic.Bool // a Fetch is in flight
}

// mirror is a partition in one generation of this broker, with a confirmed state (M9).
type mirror struct {
	topic      topology.Topic // as it was opened
	index      topology.Partition
	generation topology.Version
	progress   *standby.Progress // nil unless it is a standby topic

	isRecovered bool // the partition has a deferred margin, and so rejects the writes that the link would forward

	fetching bool                 // a fetch owns part
	part     *importing.Partition // nil after a failed write, until it is opened again

	broker   int32 // the source's leader, or noBroker
	sourceID [16]byte
	verified bool      // the source still has the last imported record (M6)
	compared time.Time // when verified was set, or the link last had a sign
	lost     time.Time // when watch last failed to reach the source; earlier comparisons do not count
	located  time.Time // when the source last named a leader, or the mirror was opened
	retryAt  time.Time
	problem  error
	failed   bool  // problem is permanent
	missing  bool  // the source of a standby topic no longer shows it, so sourceEnd says nothing
	hole     error // names retained records that no broker has; it does not stop the mirror

	blockedSince time.Time // zero unless it cannot import what it fetches (refetch.go)

	end                                  topology.Offset // committed here
	sourceStart, sourceStable, sourceEnd topology.Offset // as of contact
	contact                              time.Time
	asked                                time.Time // when the fetch of that contact began: sourceEnd covers all earlier writes
	caughtUp                             time.Time // when end last reached sourceStable, or a lower bound
	foreign                              time.Time // of the last write to the source that this leader did not forward
	throttledUntil                       time.Time // by the source's latest quota delay
	skipped                              int64
	schemas                              schemaState

	forwards []*forward // unfinished, in order
	expected []*forward // sent, and not yet seen in a fetch
}

func (m *mirror) log() topology.LogID { return m.topic.Log(m.index) }

var errThrottled = errors.New("a quota at the source throttles the link")

func (m *mirror) throttled() bool { return time.Since(m.throttledUntil) < 4*fetchWait }

func newLink(s *Service, cfg source.Link) *link {
	l := &link{
		Link: cfg, s: s, log: s.cfg.Logger.With().Str("link", cfg.Name).Logger(), rescan: newSignal(), relocate: newSignal(),
		memory:  newFetchMemory(s.cfg.FetchMemory / int64(len(s.cfg.Links))),
		mirrors: map[topology.LogID]*mirror{}, workers: map[int32]*worker{}, queuedFrom: map[string]int{},
	}
	l.syncer.link, l.syncer.turn, l.held = l, make(chan struct{}, 1), map[producerKey]heldSequence{}
	l.copier.link, l.copier.passes = l, make(background)
	l.recopy = progressLanes{newSignal(), newSignal()}
	l.syncer.parts = newParts(&l.syncer)
	s.metrics.init(cfg.Name)
	return l
}

func (l *link) run(ctx context.Context, src *source.Source) {
	l.src = src
	l.ready.Store(true)
	var running sync.WaitGroup
	running.Go(func() { l.syncer.run(ctx) })
	running.Go(func() { l.followProgress(ctx) })
	running.Go(func() {
		for l.relocate.await(ctx, locateInterval) {
			_ = l.checkHistory(ctx, nil) // the sync reports its error
			l.locate(ctx, &running)
			wait.Sleep(ctx, retryDelay)
		}
	})
	running.Go(func() {
		for wait.Sleep(ctx, startInterval) {
			l.followStarts(ctx)
			l.updateHoles()
		}
	})
	running.Go(func() {
		for wait.Sleep(ctx, openInterval/2) {
			l.closeMirrors(false)
		}
	})
	for seen := map[draining]time.Time(nil); l.rescan.await(ctx, openInterval); {
		topics := l.s.topicsOf(l.Name)
		l.openMirrors(ctx, topics)
		seen = l.syncer.resumeAbandoned(ctx, topics, seen)
	}
	l.closeMirrors(true)
	src.Close() // also ends requests that are still connecting
	running.Wait()
}

// leader returns the input of the rules in package cutover. l.mu must be held.
func (l *link) leader(m *mirror) cutover.Leader {
	t, _ := l.s.cfg.Catalog.Lookup(m.topic.Name)
	return cutover.Leader{View: t.Import, Confirmed: l.mirrors[m.log()] == m && t.ID == m.topic.ID, Forwards: len(m.forwards), End: m.end}
}

// closeMirrors drops the mirrors whose generation or import has ended, or all.
func (l *link) closeMirrors(all bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(l.held, func(_ producerKey, h heldSequence) bool { return now.After(h.until) })
	for _, m := range l.mirrors {
		generation, err := l.s.cfg.Led.Lead(m.topic.PartitionToken(m.index))
		// A failover reports what the mirror knew, and so needs it after it has stopped.
		state := l.leader(m)
		becameStandby := state.View.Jobs && m.progress == nil
		if all || becameStandby || err != nil || generation != m.generation || !state.Confirmed || !state.View.Closed() {
			l.failForwards(m, topology.ErrNotLeader)
			delete(l.mirrors, m.log())
		}
		l.expireForwards(m, now)
	}
}

// openMirrors opens the partitions that this broker has come to lead.
func (l *link) openMirrors(ctx context.Context, topics []topology.Topic) {
	hasOpened := false
	for _, t := range topics {
		if !(cutover.Leader{View: t.Import, Confirmed: true}).MayImport() {
			continue
		}
		var opened []*mirror
		for p := range topology.Partition(t.Partitions) {
			l.mu.Lock()
			known := l.mirrors[t.Log(p)] != nil
			l.mu.Unlock()
			if known {
				continue
			}
			if m, err := l.openMirror(t, p); err == nil {
				m.hole = l.s.findHole(m.log())
				opened = append(opened, m)
			}
		}
		if len(opened) == 0 {
			continue
		}
		// M9. After a conflict the view catches up, and the next scan tries again.
		confirmCtx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := l.s.cfg.Catalog.MoveImport(confirmCtx, &t, t.Import.State)
		if cancel(); err != nil {
			continue
		}
		l.mu.Lock()
		for _, m := range opened {
			l.mirrors[m.log()] = m
		}
		l.mu.Unlock()
		l.relocate.notify()
		hasOpened = true
	}
	if hasOpened {
		l.recopy.notify() // only once, because each pass visits all mirrors
	}
}

// openMirror fails unless this broker leads the partition, and can read its last batch from some replica.
func (l *link) openMirror(t topology.Topic, p topology.Partition) (*mirror, error) {
	part, err := l.s.cfg.Importer.Open(t, p)
	if err != nil {
		return nil, err
	}
	newest, err := part.LastAppend()
	if err != nil {
		return nil, err
	}
	m := &mirror{topic: part.Topic, index: part.Index, generation: part.Generation, part: part, broker: noBroker, end: part.Committed()}
	m.isRecovered = !l.ReadOnly && l.s.deferredMargin(&t, p) > 0
	m.located = time.Now()
	// Earlier leaders knew more. The newest record is all that is left of it.
	m.foreign = newest
	m.caughtUp = caughtUpBound(&t, newest)
	if m.topic.Import.Jobs {
		m.progress = standby.NewProgress(l.s.cfg.Jobs.Queues, standbyMirror{l, m}, &m.topic, m.index)
	}
	return m, nil
}

// caughtUpBound returns a lower bound of when a partition last caught up, given the append time of one of
// its records.
func caughtUpBound(t *topology.Topic, appended time.Time) time.Time {
	if appended.After(t.Created) {
		return appended
	}
	return t.Created
}

// permanent marks a problem that no retry resolves (M6, M7).
type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

// divergence marks the permanent problem that the source lacks records of the mirror.
type divergence struct{ error }

// report records a problem of m, which is retried unless it is permanent. l.mu must be held.
func (l *link) report(m *mirror, err error) {
	if m.failed {
		return
	}
	m.problem, m.verified, m.retryAt = err, false, time.Now().Add(retryDelay)
	_, isHeld := errors.AsType[heldError](err)
	if isHeld || errors.Is(err, kerr.TopicAuthorizationFailed) { // neither ends soon
		m.retryAt = time.Now().Add(10 * retryDelay)
	}
	if _, m.failed = errors.AsType[permanent](err); m.failed {
		l.log.Error().Err(err).Str("topic", m.topic.Name).Int32("partition", int32(m.index)).Msg("mirror has stopped")
		l.failForwards(m, fmt.Errorf("%w: the mirror has stopped: %v", topology.ErrConflict, err))
	}
}

// locate finds the source's leader of each mirror, and starts the workers of new brokers.
func (l *link) locate(ctx context.Context, running *sync.WaitGroup) {
	l.mu.Lock()
	mirrors := slices.Collect(maps.Values(l.mirrors))
	l.mu.Unlock()
	req, asked := kmsg.NewPtrMetadataRequest(), map[string]bool{}
	for _, m := range mirrors {
		if !asked[m.topic.Name] {
			asked[m.topic.Name], req.Topics = true, append(req.Topics, kmsg.MetadataRequestTopic{Topic: &m.topic.Name})
		}
	}
	if len(mirrors) == 0 {
		return
	}
	callCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(callCtx, l.src.Client)
	topics := map[string]kmsg.MetadataResponseTopic{}
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		if t := resp.Topics[i]; t.Topic != nil {
			slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition - b.Partition) })
			topics[*t.Topic] = t
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range mirrors {
		t, old := topics[m.topic.Name], m.broker
		view := l.leader(m).View
		isRecreated := source.Recreated(cmp.Or(source.TopicID(m.sourceID), view.SourceID), source.TopicID(t.TopicID))
		if isRecreated || t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			m.missing = m.topic.Import.Jobs
		}
		switch {
		case err != nil && old != noBroker: // its fetches report whether that broker is gone too
			continue
		case err != nil:
			l.report(m, fmt.Errorf("cannot reach the source: %w", err))
		case t.ErrorCode != 0:
			m.broker = noBroker
			l.report(m, fmt.Errorf("the source's topic: %w", kerr.ErrorForCode(t.ErrorCode)))
		case isRecreated && l.followsDeletionOf(view): // or another cluster has the address for a while
			m.broker = noBroker
			l.report(m, errors.New("the source has another topic of this name"))
		case isRecreated:
			l.report(m, permanent{errors.New("the source's topic was deleted and recreated")})
		case int(m.index) >= len(t.Partitions) || t.Partitions[m.index].Leader < 0:
			m.broker = noBroker
			l.report(m, errors.New("the source's partition has no leader"))
		default:
			if m.broker = t.Partitions[m.index].Leader; t.TopicID != [16]byte{} {
				m.sourceID = t.TopicID
			}
		}
		if m.broker != noBroker {
			m.located = time.Now()
		}
		isElecting := time.Since(m.located) < electionTime // otherwise the topic may be gone for good
		if m.broker == noBroker && !m.failed && isElecting {
			l.relocate.notify()
		}
		if m.broker == old || m.broker == noBroker {
			continue
		}
		m.blockedSince = time.Time{}
		w, broker := l.workers[m.broker], m.broker
		if m.verified = false; w == nil {
			w = &worker{fetch: newSignal(), send: newSignal()}
			l.workers[broker] = w
			running.Go(func() { l.fetchFrom(ctx, broker, w) })
			running.Go(func() { l.watch(ctx, broker, w) })
			running.Go(func() { l.sendTo(ctx, broker, w.send) })
		}
		w.fetch.notify()
		w.send.notify()
	}
}

// followStarts deletes the records that the source has deleted.
func (l *link) followStarts(ctx context.Context) {
	starts := map[*mirror]topology.Offset{}
	l.mu.Lock()
	for _, m := range l.mirrors {
		if m.verified && !l.isFrozen(m) && l.leader(m).MayImport() { // a source that has diverged must not delete anything
			starts[m] = min(m.sourceStart, m.end)
		}
	}
	l.mu.Unlock()
	for m, start := range starts {
		if start <= l.s.cfg.Led.Info(m.log()).Start {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, startInterval)
		err := l.s.cfg.Led.AdvanceStart(callCtx, &m.topic, m.index, start)
		if cancel(); err != nil {
			l.log.Debug().Err(err).Str("topic", m.topic.Name).Msg("failed to move the start of a mirror")
		}
	}
}
