package ownership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// Peers asks other brokers. A call ends when the other has answered, ctx has ended, or the other is known to be down.
type Peers interface {
	SetGenerationAsProposed(ctx context.Context, to topology.Ordinal, p topology.Propose) (topology.Promise, error)
	SetGenerationAsAccepted(ctx context.Context, to topology.Ordinal, a topology.Accept) (topology.Accepted, error)
	Copy(ctx context.Context, to topology.Ordinal, c topology.Copy) (topology.Copied, error)
	SetAsCommitted(ctx context.Context, to topology.Ordinal, c topology.Commit) (topology.Committed, error)
	GetGenerations(ctx context.Context, to topology.Ordinal, f topology.FetchDecisions) (topology.Decisions, error)
	StepDown(ctx context.Context, to topology.Ordinal, s topology.StepDown) error
	RangeSplitStart(ctx context.Context, to topology.Ordinal, s topology.SplitStart) error
	Digest(ctx context.Context, to topology.Ordinal, d topology.Digest) (topology.Digest, error)
	ReadBrokerIsUp(ctx context.Context, to, about topology.Ordinal) (bool, error)
}

// Replication does what a decision means for the logs. The calls queue what they ask for, in order, and do not wait; Seal
// and Fetch are answered by Sealed and Fetched of the Runner.
type Replication interface {
	Seal(gen topology.Generation, b topology.Ballot)
	Fetch(gen topology.Generation, b topology.Ballot, pieces []topology.Piece)
	Apply(d topology.Decision)
	Open(gen topology.Generation, begins []topology.LogEnd, pollsFrom time.Time)
}

// RunnerConfig is what a Runner is made of. Machine, State, Ledger, Peers and Replication are required; any other zero
// field means its default.
type RunnerConfig struct {
	Machine     Config
	State       State // by Load
	Ledger      Ledger
	Peers       Peers
	Replication Replication
	Now         func() time.Time                       // default time.Now; one that runs through suspend is better (P8)
	Tick        time.Duration                          // how often the machine looks at the time; default 50ms
	Refuse      func(peer topology.Ordinal, why error) // drops the connection of a peer; default: nothing
	Logger      zerolog.Logger                         // the zero Logger discards
	Registerer  prometheus.Registerer                  // nil: metrics are not shown
}

// maxAsked bounds the requests of other brokers that wait for an answer.
const maxAsked = 1024

// errStopped means that the Runner has ended.
var errStopped = fmt.Errorf("ownership has stopped: %w", topology.ErrShuttingDown)

// Runner drives a Machine: it gives it events, one at a time, and carries out what the machine wants. All methods but Run
// may be called from any goroutine, also before Run.
type Runner struct {
	cfg     RunnerConfig
	log     zerolog.Logger
	metrics *metrics
	view    atomic.Pointer[view]
	done    chan struct{} // closed when Run has ended
	wake    chan struct{} // holds one when queue is not empty
	calls   sync.WaitGroup

	mu    sync.Mutex // guards queue, asked and asks
	queue []Event
	asked map[uint64]chan any
	asks  uint64

	machine *Machine // of the goroutine of Run, and of New
	begun   bool     // the first Step is over
}

// New makes a Runner from what was persisted. Nothing is asked, answered or changed before Run.
func New(cfg RunnerConfig) (*Runner, error) {
	switch {
	case cfg.Ledger == nil || cfg.Peers == nil || cfg.Replication == nil:
		return nil, errors.New("ownership: Ledger, Peers and Replication are required")
	case cfg.Machine.Size < 1 || cfg.Machine.Rand == nil:
		return nil, errors.New("ownership: Size and Rand of the machine are required")
	}
	if cfg.State.Refused {
		return nil, fmt.Errorf("disk %v: %w", cfg.Machine.Disk, advise(ErrSuperseded))
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Tick == 0 {
		cfg.Tick = 50 * time.Millisecond
	}
	r := &Runner{
		cfg: cfg, log: cfg.Logger, done: make(chan struct{}), wake: make(chan struct{}, 1),
		asked: map[uint64]chan any{}, machine: NewMachine(cfg.Machine, cfg.State),
	}
	r.metrics = newMetrics(cfg.Registerer)
	r.publish()
	return r, nil
}

// Run works until ctx ends; then it returns nil. Any other end means that the broker must stop: stable storage failed, the
// disk may not take part, or an invariant broke.
func (r *Runner) Run(ctx context.Context) error {
	if err := r.run(ctx); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}

func (r *Runner) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	tick := time.NewTimer(untilBeat(r.cfg.Tick))
	defer func() {
		tick.Stop()
		cancel()
		r.calls.Wait()
		close(r.done)
	}()
	if err := r.step(ctx, Tick{}); err != nil {
		return err
	}
	r.begun = true
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			tick.Reset(untilBeat(r.cfg.Tick))
			if err := r.step(ctx, Tick{}); err != nil {
				return err
			}
		case <-r.wake:
		}
		for ev, ok := r.next(); ok && ctx.Err() == nil; ev, ok = r.next() {
			if err := r.step(ctx, ev); err != nil {
				return err
			}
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

func (r *Runner) put(ev Event) {
	r.mu.Lock()
	r.queue = append(r.queue, ev)
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *Runner) next() (Event, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		r.queue = nil
		return nil, false
	}
	ev := r.queue[0]
	r.queue[0] = nil
	r.queue = r.queue[1:]
	return ev, true
}

func (r *Runner) step(ctx context.Context, ev Event) error {
	effects := r.machine.Step(r.cfg.Now(), ev)
	show := false
	for _, e := range effects {
		switch e.(type) {
		case Changed, Persist:
			show = true
		}
		if err := r.carryOut(ctx, e); err != nil {
			return err
		}
	}
	if show || r.view.Load().stale(r.machine) {
		r.publish()
	}
	return nil
}

func (r *Runner) carryOut(ctx context.Context, e Effect) error {
	switch e := e.(type) {
	case Persist:
		return r.persist(ctx, e)
	case Call:
		r.calls.Go(func() { r.call(ctx, e) })
	case Reply:
		r.mu.Lock()
		answer := r.asked[e.ID]
		delete(r.asked, e.ID)
		r.mu.Unlock()
		if answer != nil {
			answer <- e.Resp // has room for one
		}
	case Seal:
		r.cfg.Replication.Seal(e.Gen, e.Ballot)
	case Fetch:
		r.cfg.Replication.Fetch(e.Gen, e.Ballot, e.Pieces)
	case Apply:
		if r.begun { // not again at a start
			r.metrics.decided(&e.Decision)
		}
		r.cfg.Replication.Apply(e.Decision)
	case Truncate:
		r.cfg.Replication.Apply(e.Decision)
	case Open:
		if !e.Promised.IsZero() { // first, so that no append comes in between; it is asked for again to be answered
			r.cfg.Replication.Seal(e.Gen, e.Promised)
		}
		r.cfg.Replication.Open(e.Gen, e.Begins, e.PollsFrom)
	case Note:
		r.note(e)
	case Refuse:
		r.log.Warn().Int("peer", int(e.Peer)).Err(e.Why).Msg("peer rejected")
		if r.cfg.Refuse != nil {
			r.cfg.Refuse(e.Peer, e.Why)
		}
	case Fatal:
		return e.Err
	}
	return nil
}

// persistRetry is the pause between attempts to write to a full disk.
const persistRetry = 100 * time.Millisecond

// persist returns once the change is durable (O5). A full disk has written nothing, so persist waits
// for space: the broker casts no vote meanwhile, but keeps serving reads and applying deletions.
func (r *Runner) persist(ctx context.Context, p Persist) error {
	for warned := (time.Time{}); ; {
		err := r.write(p)
		if !errors.Is(err, topology.ErrDiskFull) {
			return err
		}
		if time.Since(warned) >= warnInterval {
			warned = time.Now()
			r.log.Error().Err(err).Msg("no disk space for promises and decisions; this broker cannot vote until space is freed")
		}
		if !wait.Sleep(ctx, persistRetry) {
			return errStopped
		}
	}
}

func (r *Runner) write(p Persist) error {
	began := time.Now()
	err := r.cfg.Ledger.Update(true, func(put func(key, value []byte), del func(key []byte)) {
		for _, k := range p.Dels {
			del(k)
		}
		for _, kv := range p.Puts {
			put(kv.Key, kv.Value)
		}
	})
	r.metrics.persisted(time.Since(began))
	if err != nil {
		return fmt.Errorf("persist promises and decisions: %w", err)
	}
	return nil
}

func (r *Runner) call(ctx context.Context, c Call) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	resp, err := r.ask(ctx, c)
	r.put(Answered{Call: c.ID, From: c.To, Req: c.Req, Resp: resp, Err: err})
}

func (r *Runner) ask(ctx context.Context, c Call) (any, error) {
	peers := r.cfg.Peers
	switch req := c.Req.(type) {
	case topology.Propose:
		return peers.SetGenerationAsProposed(ctx, c.To, req)
	case topology.Accept:
		return peers.SetGenerationAsAccepted(ctx, c.To, req)
	case topology.Copy:
		return peers.Copy(ctx, c.To, req)
	case topology.Commit:
		return peers.SetAsCommitted(ctx, c.To, req)
	case topology.FetchDecisions:
		return peers.GetGenerations(ctx, c.To, req)
	case topology.StepDown:
		return topology.Acknowledged{}, peers.StepDown(ctx, c.To, req)
	case topology.SplitStart:
		return topology.Acknowledged{}, peers.RangeSplitStart(ctx, c.To, req)
	case topology.Digest:
		return peers.Digest(ctx, c.To, req)
	case topology.AskUp:
		up, err := peers.ReadBrokerIsUp(ctx, c.To, req.About)
		return topology.Up{Up: up}, err
	}
	panic(fmt.Sprintf("ownership: unexpected call type %T", c.Req))
}

func (r *Runner) note(n Note) {
	ev := r.log.Debug()
	switch n.Level {
	case Info:
		ev = r.log.Info()
	case Warn:
		ev = r.log.Warn()
	}
	for _, f := range n.Fields {
		if err, ok := f.Value.(error); ok {
			ev = ev.Err(err)
			continue
		}
		ev = ev.Any(f.Key, f.Value)
	}
	ev.Msg(n.Msg)
}

// Handle answers a request of another broker: a topology.Propose, Accept, Copy, Commit, FetchDecisions, StepDown,
// SplitStart, Digest or AskUp, answered as Asked says. Errors: ctx ended, topology.ErrBusy, topology.ErrShuttingDown.
func (r *Runner) Handle(ctx context.Context, from topology.Ordinal, req any) (any, error) {
	switch req.(type) {
	case topology.Propose, topology.Accept, topology.Copy, topology.Commit, topology.FetchDecisions, topology.StepDown, topology.SplitStart,
		topology.Digest, topology.AskUp:
	default:
		return nil, fmt.Errorf("%w: unexpected request type %T", topology.ErrInvalid, req)
	}
	return r.handle(ctx, from, req)
}

func (r *Runner) handle(ctx context.Context, from topology.Ordinal, req any) (any, error) {
	answer := make(chan any, 1)
	r.mu.Lock()
	if len(r.asked) >= maxAsked {
		r.mu.Unlock()
		return nil, fmt.Errorf("ownership has %d requests waiting: %w", maxAsked, topology.ErrBusy)
	}
	r.asks++
	id := r.asks
	r.asked[id] = answer
	r.mu.Unlock()
	r.put(Asked{ID: id, From: from, Req: req})
	select {
	case resp := <-answer:
		return resp, nil
	case <-ctx.Done():
		r.forget(id)
		return nil, ctx.Err()
	case <-r.done:
		r.forget(id)
		return nil, errStopped
	}
}

// forget takes back a request that nobody waits for any more. While the disk hangs its peer asks again and again: what is left
// of that would fill the memory, and each would be written down, one after the other, before the one that is waited for.
func (r *Runner) forget(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.asked, id)
	r.queue = slices.DeleteFunc(r.queue, func(ev Event) bool {
		a, ok := ev.(Asked)
		return ok && a.ID == id
	})
}

// PeerSeen, PeerDown and PeerLeaving tell what the failure detector sees.
func (r *Runner) PeerSeen(info topology.BrokerInfo) { r.put(PeerSeen{info}) }
func (r *Runner) PeerDown(o topology.Ordinal)       { r.put(PeerDown{o}) }
func (r *Runner) PeerLeaving(o topology.Ordinal)    { r.put(PeerLeaving{Ordinal: o}) }

// Goodbye is PeerLeaving by the run that said it: one that comes late does not count for the run after it.
func (r *Runner) Goodbye(info topology.BrokerInfo) { r.put(PeerLeaving{info.Ordinal, info.Run}) }

// Refused tells that a peer refused this broker, with what it said (see RefusalError).
func (r *Runner) Refused(peer topology.Ordinal, why error) { r.put(Refused{peer, why}) }

// LeaderSilent, LostMajority, CannotWrite and Behind tell what replication sees.
func (r *Runner) LeaderSilent(gen topology.GenerationID, silent bool) {
	r.put(LeaderSilent{gen, silent})
}
func (r *Runner) LostMajority(gen topology.GenerationID)                  { r.put(LostMajority{gen}) }
func (r *Runner) CannotWrite(gen topology.GenerationID, why string)       { r.put(CannotWrite{gen, why}) }
func (r *Runner) Behind(peer topology.Ordinal, gen topology.GenerationID) { r.put(Behind{peer, gen}) }

// Slow reports that this broker has persistently been a slow leader of gen.
func (r *Runner) Slow(gen topology.GenerationID) { r.put(Slow{gen}) }

// Writable reports whether this broker's disk accepts records (O19).
func (r *Runner) Writable(writable bool) { r.put(Writable(writable)) }

// Sealed and Fetched answer Seal and Fetch.
func (r *Runner) Sealed(s Sealed) { r.put(s) }
func (r *Runner) Fetched(gen topology.GenerationID, b topology.Ballot, err error) {
	r.put(Fetched{gen, b, err})
}

// Resize tells that discovery sees another N, or another epoch of it (R4).
func (r *Runner) Resize(n int, epoch int64) { r.put(Size{n, epoch}) }

// LogsCut tells that the logs are cut as decisions say.
func (r *Runner) LogsCut(decisions []uuid.UUID) { r.put(LogsCut{decisions}) }

// Leave asks others to lead what this broker leads. It returns nil when they do, or nobody is left who could, and the
// error of ctx when that ends before.
func (r *Runner) Leave(ctx context.Context) error {
	r.put(Leave{})
	for {
		v := r.view.Load()
		if v.left {
			return nil
		}
		select {
		case <-v.changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.done:
			return errStopped
		}
	}
}
