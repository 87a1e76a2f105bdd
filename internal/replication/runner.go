package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/stopwatch"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Runner carries out the effects of a Core. Call Run once; all other methods are safe for
// concurrent use.
//
// mu is held during a Step and while its effects are dispatched, so that they start in order.
// Nothing waits for a disk or a peer under it, and the locks of local and repair come after it.
type Runner struct {
	cfg     Config
	log     zerolog.Logger
	metrics *metrics
	watched *watchedStore // cfg.Store
	local   *localLogs
	repair  *repairer
	storing stopwatch.Stopwatch // of the running Store

	led, followed atomic.Pointer[[]view] // the unsealed generations, by role

	stores chan *Store // one at a time
	disk   serialQueue // surveys, truncations, flushes
	starts serialQueue // log starts: retention moves thousands at once, which must not delay disk
	reads  serialQueue // catch-up reads
	owner  serialQueue // calls of cfg.Owner
	learn  serialQueue // calls of cfg.Topics.Learn
	copies serialQueue // fetches for a proposer

	mu            sync.Mutex // guards the fields below
	core          *Core
	calls         map[uint64]*call // unresolved appends
	lastCall      uint64
	conns         map[Conn]uint64
	byID          map[uint64]Conn
	lastConn      uint64
	unflushed     []Conn
	commitEvent   GroupCommit // reused
	receivedEvent Received    // reused
	inline        bool        // the caller of Step carries out inlineStore
	inlineStore   *Store
	published     int // the Core's version in led and followed
	scans         uint64
	learning      map[uuid.UUID]struct{}
	moving        map[topology.LogID]Mark // log starts to move; moveStarts is queued if there are any
}

// view is an immutable description of an open generation, for readers without the lock.
type view struct {
	id              topology.GenerationID
	tokens          token.Range
	begins          []topology.LogEnd // sorted
	lease           *Lease
	needsLocalWrite bool // the followers alone are no majority
}

// New validates cfg and loads the persisted layouts. It starts nothing.
func New(cfg Config) (*Runner, error) {
	if cfg.Store == nil || cfg.Ledger == nil || cfg.Owner == nil || cfg.Topics == nil {
		return nil, errors.New("replication: Store, Ledger, Owner and Topics are required")
	}
	cfg.setDefaults()
	watched := &watchedStore{Storage: cfg.Store, now: cfg.Now}
	cfg.Store = watched
	r := &Runner{
		cfg:      cfg,
		watched:  watched,
		log:      cfg.Logger.With().Str("component", "replication").Logger(),
		stores:   make(chan *Store, 1),
		calls:    map[uint64]*call{},
		conns:    map[Conn]uint64{},
		byID:     map[uint64]Conn{},
		learning: map[uuid.UUID]struct{}{},
		moving:   map[topology.LogID]Mark{},
	}
	for _, q := range []*serialQueue{&r.disk, &r.starts, &r.reads, &r.owner, &r.learn, &r.copies} {
		q.wake = make(chan struct{}, 1)
	}
	r.metrics = newMetrics(cfg.Registerer)
	r.local = newLocalLogs(&r.cfg, r.log, r.metrics)
	r.repair = newRepairer(r.local, r)
	known, err := r.local.layouts.load(cfg.Ledger)
	if err != nil {
		return nil, err
	}
	r.core = NewCore(CoreConfig{
		Self: cfg.Self, Disk: cfg.Disk, Incarnation: cfg.Incarnation, Topics: cfg.Topics, Layouts: known,
		Window: cfg.Window, Lease: cfg.Lease, Heartbeat: cfg.Heartbeat, FailureTimeout: cfg.FailureTimeout,
		FlushOnSeal: cfg.FlushOnSeal, Started: cfg.Now(), MaxBacklog: r.repair.maxBacklog,
	})
	r.led.Store(&[]view{})
	r.followed.Store(&[]view{})
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(&rangeCollector{r: r})
	}
	return r, nil
}

// Run works until ctx ends, and returns after its goroutines have stopped. An Append that is
// unresolved then returns when its own context ends.
func (r *Runner) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { r.runStores(ctx) })
	for _, q := range []*serialQueue{&r.disk, &r.starts, &r.reads, &r.owner, &r.learn, &r.copies} {
		wg.Go(func() { q.run(ctx) })
	}
	for class := range repairClasses {
		wg.Go(func() { r.repair.run(ctx, class) })
	}
	wg.Go(func() { r.repair.runScans(ctx) })
	wg.Go(func() { r.watchStarts(ctx) })
	wg.Go(func() { r.watchDisk(ctx) })
	wg.Go(func() { r.repair.watchProgress(ctx) })
	wg.Go(func() { r.repair.trackSpeed(ctx) })
	wg.Go(func() { r.repair.watchStranded(ctx) })
	every := max(r.core.cfg.Heartbeat/2, time.Millisecond)
	tick := time.NewTimer(wait.UntilAligned(every))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(wait.UntilAligned(every))
			r.step(Tick{})
		case <-ctx.Done():
			wg.Wait()
			return nil
		}
	}
}

// Seal seals gen for a ballot. Seal, Fetch, Apply and Open return at once and take effect in order.
func (r *Runner) Seal(gen topology.Generation, b topology.Ballot) {
	r.step(SealRequested{Gen: gen, Ballot: b})
}

// Fetch copies pieces for a proposer.
func (r *Runner) Fetch(gen topology.Generation, b topology.Ballot, pieces []topology.Piece) {
	r.step(FetchRequested{Gen: gen, Ballot: b, Pieces: pieces})
}

// Apply closes the generations of a decision.
func (r *Runner) Apply(d topology.Decision) { r.step(Applied{Decision: d}) }

// Open starts leading or following gen.
func (r *Runner) Open(gen topology.Generation, begins []topology.LogEnd, pollsFrom time.Time) {
	r.step(Opened{Gen: gen, Begins: begins, PollsFrom: pollsFrom})
}

// UnlessReplica runs fn unless a generation that contains at is open here. No generation opens
// meanwhile, so a replica never counts on records that fn deletes (P6). It returns fn's result, or
// false if fn did not run or ctx ended.
func (r *Runner) UnlessReplica(ctx context.Context, at token.Token, fn func() bool) bool {
	result := make(chan bool, 1)
	r.disk.do(func(context.Context) { // the queue of survey, which opens generations
		r.mu.Lock()
		replica := slices.ContainsFunc(r.core.gens.sorted, func(g *generation) bool { return g.desc.Contains(at) })
		r.mu.Unlock()
		result <- !replica && fn()
	})
	select {
	case ok := <-result:
		return ok
	case <-ctx.Done():
		return false
	}
}

func (r *Runner) step(ev Event) {
	r.mu.Lock()
	r.stepLocked(ev)
	r.unlock()
}

func (r *Runner) stepLocked(ev Event) {
	r.dispatch(r.core.Step(r.cfg.Now(), ev))
	r.publish()
}

// publish rebuilds the views if the generations have changed. mu is held.
func (r *Runner) publish() {
	if r.core.gens.version == r.published {
		return
	}
	r.published = r.core.gens.version
	var views, followed []view
	for _, g := range r.core.gens.sorted {
		if g.role == roleLeader && !g.sealed {
			views = append(views, view{id: g.id, tokens: g.desc.Range, begins: g.begins, lease: g.lease, needsLocalWrite: len(g.lead.followers) < 2})
		} else if g.role == roleFollower && !g.sealed {
			followed = append(followed, view{id: g.id, tokens: g.desc.Range, begins: g.begins})
		}
	}
	r.led.Store(&views)
	r.followed.Store(&followed)
	r.repair.requestScan()
}

// dispatch carries out effects or queues them. mu is held.
func (r *Runner) dispatch(effects []Effect) {
	for _, e := range effects {
		switch e := e.(type) {
		case *Send:
			r.send(e)
		case *Store:
			if r.inline {
				r.inlineStore = e
			} else {
				r.stores <- e
			}
		case *Resolve:
			r.resolve(e)
		case *Advance:
			r.advance(e.Marks)
		case *Read:
			r.reads.do(func(context.Context) { r.readForCatchUp(e) })
		case *Survey:
			r.disk.do(func(context.Context) { r.step(r.local.survey(e)) })
		case *Truncate:
			r.disk.do(func(context.Context) {
				done := r.local.truncate(e)
				done.ID = e.ID
				r.step(done)
			})
		case *Flush:
			r.disk.do(func(context.Context) { r.step(Flushed{ID: e.ID, Err: r.cfg.Store.Checkpoint()}) })
		case *FetchPieces:
			r.copies.do(func(ctx context.Context) { r.step(r.local.fetchPieces(ctx, e)) })
		case *Sealed:
			r.owner.do(func(context.Context) { r.cfg.Owner.Sealed(*e) })
		case *Fetched:
			r.owner.do(func(context.Context) { r.cfg.Owner.Fetched(e.Gen, e.Ballot, e.Err) })
		case *Silent:
			r.owner.do(func(context.Context) { r.cfg.Owner.LeaderSilent(e.Gen, e.Silent) })
		case LostMajority:
			r.owner.do(func(context.Context) { r.cfg.Owner.LostMajority(e.Gen) })
		case CannotWrite:
			r.log.Error().Int64("token", int64(e.Gen.Start)).Uint32("version", uint32(e.Gen.Version)).Str("why", e.Reason).
				Msg("leader write failed; stepping down")
			r.owner.do(func(context.Context) { r.cfg.Owner.CannotWrite(e.Gen, e.Reason) })
		case LongCatchUp:
			r.owner.do(func(context.Context) { r.cfg.Owner.LongCatchUp(e.Gen) })
		case FaultsChanged:
			r.owner.do(func(context.Context) { r.cfg.Owner.FaultsChanged(e.Followers) })
		case Behind:
			r.owner.do(func(context.Context) { r.cfg.Owner.Behind(e.Peer, e.Gen) })
		case LogsTruncated:
			r.owner.do(func(context.Context) { r.cfg.Owner.LogsTruncated(e.Decisions) })
		case Learn:
			r.learnTopic(e.Topic)
		default:
			panic(fmt.Sprintf("replication: unknown effect type %T", e))
		}
	}
}

// advance applies marks to the local store. mu is held.
func (r *Runner) advance(marks []Mark) {
	for _, m := range marks {
		if m.HighWatermark > 0 {
			r.cfg.Store.SetHighWatermark(m.Log, m.HighWatermark)
		}
		if m.Start > 0 {
			if len(r.moving) == 0 {
				r.starts.do(r.moveStarts)
			}
			r.moving[m.Log] = m // starts only grow
		}
	}
}

// learnTopic asks the catalog to learn a topic, unless that is in progress. mu is held.
func (r *Runner) learnTopic(topic uuid.UUID) {
	if _, ok := r.learning[topic]; ok || len(r.learning) >= 1000 {
		return
	}
	r.learning[topic] = struct{}{}
	r.learn.do(func(context.Context) {
		r.cfg.Topics.Learn(topic)
		r.mu.Lock()
		delete(r.learning, topic)
		r.mu.Unlock()
	})
}

func (r *Runner) runStores(ctx context.Context) {
	for {
		select {
		case e := <-r.stores:
			r.store(e)
		case <-ctx.Done():
			return
		}
	}
}

// DiskWait returns how long the running write of records has taken, or 0 if there is none.
func (r *Runner) DiskWait() time.Duration { return r.storing.Elapsed() }

func (r *Runner) store(e *Store) {
	r.storing.Start()
	if err := r.watched.observe(r.local.layouts.persist(r.cfg.Ledger, e.Topics)); err != nil {
		for _, a := range e.Appends {
			a.Err = fmt.Errorf("append to %s: %w: %w", a.Log, topology.ErrUnavailable, err)
		}
	} else {
		r.cfg.Store.Commit(e.Appends)
		r.repair.writes.add(e.Appends)
	}
	for _, a := range e.Followed {
		if errors.Is(a.Err, data.ErrMisplaced) { // the batch belongs in a gap of the open span
			a.Err = r.cfg.Store.FillFrom(a.Log, [][]byte{a.Batch}, data.FromLeader(), internal(a.Log))
		}
		if a.Err != nil {
			continue
		}
		if h, err := recordbatch.ParseHeader(a.Batch); err == nil {
			r.cfg.OnAppended(a.Log, h, a.Batch)
		}
	}
	r.storing.Stop()
	r.step(Stored{ID: e.ID})
}

// serialQueue runs functions in order on one goroutine.
type serialQueue struct {
	wake chan struct{}
	mu   sync.Mutex
	todo []func(ctx context.Context) // under mu
}

func (s *serialQueue) do(f func(ctx context.Context)) {
	s.mu.Lock()
	s.todo = append(s.todo, f)
	s.mu.Unlock()
	wait.Signal(s.wake)
}

func (s *serialQueue) run(ctx context.Context) {
	for {
		s.mu.Lock()
		todo := s.todo
		s.todo = nil
		s.mu.Unlock()
		for _, f := range todo {
			if ctx.Err() != nil {
				return
			}
			f(ctx)
		}
		if len(todo) > 0 {
			continue
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
	}
}
