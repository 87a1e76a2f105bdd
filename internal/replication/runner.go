package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Config tunes a Runner. Self, Disk, Run, Store, Ledger, Owner and Topics are required; any other zero field means its
// default.
type Config struct {
	Self topology.Ordinal
	Disk uuid.UUID // O12
	Run  uuid.UUID // O15

	Store   Storage
	Ledger  KV
	Owner   Owner
	Topics  Topics
	Streams Streams // nil: nothing is fetched from other brokers

	// Holders tells who may hold older stretches of a range, also of those that are no part of the cluster any more: they may
	// not have gone yet. nil: only those in the cluster are asked.
	Holders func(of token.Range) []topology.Ordinal
	// GivenUp tells of a broker that does not answer that its disk is lost: what nobody else holds is lost then. nil: of none.
	GivenUp func(topology.Ordinal) bool
	// Departed reports whether a broker was removed from the cluster and is no longer running. Optional.
	Departed func(topology.Ordinal) bool

	Now func() time.Time // runs through suspends and never goes back (P8); default BootClock()

	Window         int64         // bytes in flight to a follower; default 16 MiB
	Lease          time.Duration // default 1s
	Heartbeat      time.Duration // default 100ms
	FailureTimeout time.Duration // default 1s
	RepairRate     int64         // bytes a second that repair fetches (P6); default 32 MiB
	FlushOnSeal    bool          // the store acknowledges from the page cache (P5)

	// DrainRate returns the repair rate, in bytes per second, while a decommissioning broker waits
	// for repair, and 0 otherwise. It never lowers RepairRate. Optional.
	DrainRate func() int64

	// Release gives back a batch that Append took, once; nil: nobody wants it back.
	Release func(batch []byte)
	// OnAppended is called for each chunk of a log, in order: on the leader when its offset is given, on a follower when it
	// is stored. OnCut is called when a log is cut to end. Both must be quick; OnAppended must not call the Runner.
	OnAppended func(log topology.LogID, h recordbatch.Header, batch []byte)
	OnCut      func(log topology.LogID, end topology.Offset)

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics

	Level func() topology.FeatureLevel // the active one; must not block; default Level1
}

func (cfg *Config) setDefaults() {
	if cfg.Now == nil {
		cfg.Now = BootClock()
	}
	if cfg.RepairRate <= 0 {
		cfg.RepairRate = 32 << 20
	}
	if cfg.DrainRate == nil {
		cfg.DrainRate = func() int64 { return 0 }
	}
	if cfg.Departed == nil {
		cfg.Departed = func(topology.Ordinal) bool { return false }
	}
	if cfg.Release == nil {
		cfg.Release = func([]byte) {}
	}
	if cfg.OnAppended == nil {
		cfg.OnAppended = func(topology.LogID, recordbatch.Header, []byte) {}
	}
	if cfg.OnCut == nil {
		cfg.OnCut = func(topology.LogID, topology.Offset) {}
	}
}

// Runner carries out what a Core wants. Use New, then Run once; everything else may be called from any goroutine.
//
// Locks: mu is held during a Step and while its effects are begun, so that they begin in order. Nothing that waits for a
// disk or a peer is done under it.
type Runner struct {
	cfg     Config
	log     zerolog.Logger
	metrics *metrics
	layouts layoutStore
	watched *watchedStore // cfg.Store

	views, followed atomic.Pointer[[]view] // the open generations that this broker leads, and follows

	stores chan *Store // to the storer; there is one at a time
	disk   serial      // surveys, cuts, flushes
	starts serial      // of logs; retention moves thousands at a time, and no generation waits for that
	reads  serial      // for followers that are behind
	owner  serial      // callbacks
	learn  serial      // of topics
	copies serial      // pieces that a proposer wants here

	mu         sync.Mutex
	core       *Core                   // under mu
	calls      map[uint64]*call        // under mu: rounds whose fate is not known
	lastCall   uint64                  // under mu
	conns      map[Conn]uint64         // under mu
	byID       map[uint64]Conn         // under mu
	lastConn   uint64                  // under mu
	unsent     []Conn                  // under mu: have frames queued that nobody sends yet
	roundEv    Round                   // under mu
	receivedEv Received                // under mu
	inline     bool                    // under mu: whoever steps carries out the Store
	mine       *Store                  // under mu: that Store
	opened     int                     // under mu: len of views when they were made
	learning   map[uuid.UUID]struct{}  // under mu
	moving     map[topology.LogID]Mark // under mu: whose starts are to be moved; not empty: that is queued

	again     again // of the goroutine of disk
	repairing repairState
}

// view is what readers need of an open generation.
type view struct {
	id     topology.GenerationID
	of     token.Range
	begins []topology.LogEnd // sorted
	lease  *Lease
	small  bool // no majority without the own disk
}

// New checks cfg and reads what was persisted. It starts nothing.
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
	for _, q := range []*serial{&r.disk, &r.starts, &r.reads, &r.owner, &r.learn, &r.copies} {
		q.wake = make(chan struct{}, 1)
	}
	known, err := r.layouts.load(cfg.Ledger)
	if err != nil {
		return nil, err
	}
	r.core = NewCore(CoreConfig{
		Self: cfg.Self, Disk: cfg.Disk, Run: cfg.Run, Topics: cfg.Topics, Layouts: known,
		Window: cfg.Window, Level: cfg.Level, Lease: cfg.Lease, Heartbeat: cfg.Heartbeat, FailureTimeout: cfg.FailureTimeout,
		FlushOnSeal: cfg.FlushOnSeal, Started: cfg.Now(),
	})
	r.views.Store(&[]view{})
	r.followed.Store(&[]view{})
	r.repairing.wake = make(chan struct{}, 1)
	for i := range r.repairing.work {
		r.repairing.work[i] = make(chan struct{}, 1)
	}
	r.metrics = newMetrics(cfg.Registerer, r)
	return r, nil
}

// Run works until ctx ends, and returns when all it started has stopped. Rounds that are not done then end when their
// own context does.
func (r *Runner) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { r.storeUntil(ctx) })
	for _, q := range []*serial{&r.disk, &r.starts, &r.reads, &r.owner, &r.learn, &r.copies} {
		wg.Go(func() { q.run(ctx) })
	}
	wg.Go(func() { r.repair(ctx, true) })
	wg.Go(func() { r.repair(ctx, false) })
	wg.Go(func() { r.scanUntil(ctx) })
	wg.Go(func() { r.watchStarts(ctx) })
	wg.Go(func() { r.watchDisk(ctx) })
	wg.Go(func() { r.watchRepair(ctx) })
	every := max(r.core.cfg.Heartbeat/2, time.Millisecond)
	tick := time.NewTimer(untilBeat(every))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(untilBeat(every))
			r.step(Tick{})
		case <-ctx.Done():
			wg.Wait()
			return nil
		}
	}
}

// untilBeat is how long it is until the clock shows a multiple of d. What happens regularly happens then, all over a broker and
// the cluster: an idle broker wakes once for its own timers and for what its peers send, instead of once for each.
func untilBeat(d time.Duration) time.Duration {
	rest := d - time.Duration(time.Now().UnixNano()%int64(d))
	if rest < d/4 { // it came a little early
		rest += d
	}
	return rest
}

// Seal, Fetch, Apply and Open are what ownership asks for. They return at once, and are carried out in order.
func (r *Runner) Seal(gen topology.Generation, b topology.Ballot) {
	r.step(SealAsked{Gen: gen, Ballot: b})
}

// Fetch copies pieces for a proposer: see Seal.
func (r *Runner) Fetch(gen topology.Generation, b topology.Ballot, pieces []topology.Piece) {
	r.step(FetchAsked{Gen: gen, Ballot: b, Pieces: pieces})
}

// Apply ends what a decision closes: see Seal.
func (r *Runner) Apply(d topology.Decision) {
	r.step(Applied{Decision: d})
}

// Open begins to lead or follow gen: see Seal.
func (r *Runner) Open(gen topology.Generation, begins []topology.LogEnd, pollsFrom time.Time) {
	r.step(Opened{Gen: gen, Begins: begins, PollsFrom: pollsFrom})
}

// Lease reports whether this broker may now serve groups on the range that contains start (P8).
func (r *Runner) Lease(start token.Token) bool { return r.checkLease(start, (*Lease).Valid) }

// LeaseRenewable is like Lease, but tolerates a late renewal: see [Lease.Renewable].
func (r *Runner) LeaseRenewable(start token.Token) bool {
	return r.checkLease(start, (*Lease).Renewable)
}

func (r *Runner) checkLease(start token.Token, check func(*Lease, time.Time) bool) bool {
	for _, v := range *r.views.Load() {
		if v.of.Contains(start) {
			return check(v.lease, r.cfg.Now())
		}
	}
	return false
}

// step gives the Core an event and begins what it wants done.
func (r *Runner) step(ev Event) {
	r.mu.Lock()
	r.stepLocked(ev)
	r.unlock()
}

func (r *Runner) stepLocked(ev Event) {
	r.begin(r.core.Step(r.cfg.Now(), ev))
	r.publish()
}

// publish makes the views anew when generations have come or gone. mu is held.
func (r *Runner) publish() {
	if r.core.version == r.opened {
		return
	}
	r.opened = r.core.version
	var views, followed []view
	for _, g := range r.core.order {
		if g.role == roleLeader && !g.sealed {
			views = append(views, view{id: g.id, of: g.g.Range, begins: g.begins, lease: g.lease, small: len(g.followers) < 2})
		} else if g.role == roleFollower && !g.sealed {
			followed = append(followed, view{id: g.id, of: g.g.Range, begins: g.begins})
		}
	}
	r.views.Store(&views)
	r.followed.Store(&followed)
	r.repairing.poke()
}

// begin carries out effects, or hands them to who does. mu is held.
func (r *Runner) begin(effects []Effect) {
	for _, e := range effects {
		switch e := e.(type) {
		case *Send:
			r.send(e)
		case *Store:
			if r.inline {
				r.mine = e
			} else {
				r.stores <- e
			}
		case *Resolve:
			r.resolve(e)
		case *Advance:
			r.advance(e.Marks)
		case *Read:
			r.reads.do(func(context.Context) { r.read(e) })
		case *Survey:
			r.disk.do(func(context.Context) {
				r.step(r.survey(e))
			})
		case *Cut:
			r.disk.do(func(context.Context) {
				done := r.cut(&e.Decision, e.Only)
				done.ID = e.ID
				r.step(done)
			})
		case *Flush:
			r.disk.do(func(context.Context) { r.step(Flushed{ID: e.ID, Err: r.cfg.Store.Checkpoint()}) })
		case *FetchPieces:
			r.copies.do(func(ctx context.Context) { r.fetchPieces(ctx, e) })
		case *Sealed:
			r.owner.do(func(context.Context) { r.cfg.Owner.Sealed(*e) })
		case *Fetched:
			r.owner.do(func(context.Context) { r.cfg.Owner.Fetched(e.Gen, e.Ballot, e.Err) })
		case *Silent:
			r.owner.do(func(context.Context) { r.cfg.Owner.LeaderSilent(e.Gen, e.Silent) })
		case LostMajority:
			r.owner.do(func(context.Context) { r.cfg.Owner.LostMajority(e.Gen) })
		case Slow:
			r.owner.do(func(context.Context) { r.cfg.Owner.Slow(e.Gen) })
		case CannotWrite:
			r.log.Error().Int64("token", int64(e.Gen.Start)).Uint32("version", uint32(e.Gen.Version)).Str("why", e.Why).
				Msg("leader write failed; stepping down")
			r.owner.do(func(context.Context) { r.cfg.Owner.CannotWrite(e.Gen, e.Why) })
		case Behind:
			r.owner.do(func(context.Context) { r.cfg.Owner.Behind(e.Peer, e.Gen) })
		case LogsCut:
			r.owner.do(func(context.Context) { r.cfg.Owner.LogsCut(e.Decisions) })
		case Learn:
			r.learnTopic(e.Topic)
		default:
			panic(fmt.Sprintf("replication: unknown effect type %T", e))
		}
	}
}

// advance moves marks of the own store. mu is held.
func (r *Runner) advance(marks []Mark) {
	for _, m := range marks {
		if m.HighWatermark > 0 {
			r.cfg.Store.SetHighWatermark(m.Log, m.HighWatermark)
		}
		if m.Start > 0 {
			if len(r.moving) == 0 {
				r.starts.do(r.moveStarts)
			}
			r.moving[m.Log] = m // the one before was lower
		}
	}
}

// learnTopic asks the catalogue to learn a topic, unless it is being asked. mu is held.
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

// storeUntil carries out Stores, one after the other.
func (r *Runner) storeUntil(ctx context.Context) {
	for {
		select {
		case e := <-r.stores:
			r.store(e)
		case <-ctx.Done():
			return
		}
	}
}

// store commits a round of chunks, and tells the Core.
func (r *Runner) store(e *Store) {
	if err := r.watched.observe(r.layouts.persist(r.cfg.Ledger, e.Topics)); err != nil {
		for _, a := range e.Appends {
			a.Err = fmt.Errorf("append to %s: %w: %w", a.Log, topology.ErrUnavailable, err)
		}
	} else {
		r.cfg.Store.Commit(e.Appends)
	}
	for _, a := range e.Followed {
		if errors.Is(a.Err, data.ErrMisplaced) { // a part of the open stretch is damaged or missing here: it is put in its place
			a.Err = r.cfg.Store.FillFrom(a.Log, [][]byte{a.Batch}, data.FromLeader(), internal(a.Log))
		}
		if a.Err != nil {
			continue
		}
		if h, err := recordbatch.ParseHeader(a.Batch); err == nil {
			r.cfg.OnAppended(a.Log, h, a.Batch)
		}
	}
	r.step(Stored{ID: e.ID})
}

// layoutStore holds the persisted layouts of topics.
type layoutStore struct {
	mu      sync.Mutex
	known   map[uuid.UUID]topology.Layout // under mu
	waiting []TopicLayout                 // under mu: could not be persisted
}

var partsPrefix = []byte("g/parts/")

func (p *layoutStore) load(kv KV) (map[uuid.UUID]topology.Layout, error) {
	p.known = map[uuid.UUID]topology.Layout{}
	all := map[uuid.UUID]topology.Layout{}
	err := kv.Scan(partsPrefix, func(key, value []byte) error {
		id, err := uuid.FromBytes(key[len(partsPrefix):])
		if err != nil || len(value) != 4 {
			return fmt.Errorf("topic layout: malformed key %x", key)
		}
		n := topology.Layout(binary.BigEndian.Uint32(value))
		p.known[id], all[id] = n, n
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read topic layouts: %w", err)
	}
	return all, nil
}

func (p *layoutStore) of(topic uuid.UUID) topology.Layout {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.known[topic]
}

// persist writes down what is new, durably: a log must be found on the ring after a restart without the catalogue.
func (p *layoutStore) persist(kv KV, topics []TopicLayout) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = append(p.waiting, topics...)
	if len(p.waiting) == 0 {
		return nil
	}
	err := kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
		for _, t := range p.waiting {
			put(append(append([]byte(nil), partsPrefix...), t.Topic[:]...), binary.BigEndian.AppendUint32(nil, uint32(t.Layout)))
		}
	})
	if err != nil {
		return fmt.Errorf("persist topic layouts: %w", err)
	}
	for _, t := range p.waiting {
		p.known[t.Topic] = t.Layout
	}
	p.waiting = p.waiting[:0]
	return nil
}

// serial does things one after the other, in order, in a goroutine of its own.
type serial struct {
	wake chan struct{}
	mu   sync.Mutex
	todo []func(ctx context.Context) // under mu
}

func (s *serial) do(f func(ctx context.Context)) {
	s.mu.Lock()
	s.todo = append(s.todo, f)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *serial) run(ctx context.Context) {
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
