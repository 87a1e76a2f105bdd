package ownership

import (
	"cmp"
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
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Peers calls other brokers. A call returns on a response, when ctx ends or when the peer is down.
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

// Replication applies the effects of the same names to the logs. Its methods queue the work in order
// and do not block. It completes Seal and Fetch by calling Runner.Sealed and Runner.Fetched.
type Replication interface {
	Seal(gen topology.Generation, b topology.Ballot)
	Fetch(gen topology.Generation, b topology.Ballot, pieces []topology.Piece)
	Apply(d topology.Decision)
	Open(gen topology.Generation, begins []topology.LogEnd, pollsFrom time.Time)
}

// RunnerConfig configures a Runner. Machine, State, Ledger, Peers and Replication are required.
type RunnerConfig struct {
	Machine     Config
	State       State // from Load
	Ledger      Ledger
	Peers       Peers
	Replication Replication
	Now         func() time.Time                       // default time.Now; prefer a clock that counts suspend (P8)
	Tick        time.Duration                          // default 50ms
	Reject      func(peer topology.Ordinal, why error) // drops a peer's connection; optional
	Logger      zerolog.Logger                         // the zero Logger discards
	Registerer  prometheus.Registerer                  // nil: metrics are not exported
}

// maxPending bounds the peer requests that await a response.
const maxPending = 1024

// errStopped means that the Runner has ended.
var errStopped = fmt.Errorf("ownership has stopped: %w", topology.ErrShuttingDown)

// Runner drives a Machine: it delivers one event at a time and executes the effects. Its other
// methods may be called from any goroutine, even before Run.
type Runner struct {
	cfg     RunnerConfig
	log     zerolog.Logger
	metrics *metrics
	view    atomic.Pointer[view]
	done    chan struct{}  // closed when Run has ended
	wake    chan struct{}  // signals that queue is not empty
	calls   sync.WaitGroup // peer calls and the running write
	writer  *writer
	written chan writeResult // of the running write

	mu      sync.Mutex // guards the fields below
	queue   []Event
	pending map[uint64]chan any
	lastID  uint64

	// Run's goroutine owns these.
	machine *Machine
	effects Sequencer
	latest  *view // it may still wait in effects
	started bool  // the effects of the first Step have been executed
}

// New returns a Runner that resumes from the persisted state. It does nothing before Run.
func New(cfg RunnerConfig) (*Runner, error) {
	switch {
	case cfg.Ledger == nil || cfg.Peers == nil || cfg.Replication == nil:
		return nil, errors.New("ownership: Ledger, Peers and Replication are required")
	case cfg.Machine.Size < 1 || cfg.Machine.Rand == nil:
		return nil, errors.New("ownership: Size and Rand of the machine are required")
	}
	if cfg.State.Rejected {
		return nil, fmt.Errorf("disk %v: %w", cfg.Machine.Disk, advise(ErrSuperseded))
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	cfg.Tick = cmp.Or(cfg.Tick, 50*time.Millisecond)
	r := &Runner{
		cfg: cfg, log: cfg.Logger, done: make(chan struct{}), wake: make(chan struct{}, 1),
		pending: map[uint64]chan any{}, machine: NewMachine(cfg.Machine, cfg.State),
	}
	r.metrics = newMetrics(cfg.Registerer)
	r.writer = &writer{ledger: cfg.Ledger, log: cfg.Logger, metrics: r.metrics}
	r.written = make(chan writeResult, 1)
	r.latest = newView(r.machine, nil)
	r.publish(r.latest)
	return r, nil
}

// Run returns nil when ctx ends. An error means that the broker must stop: stable storage failed,
// peers rejected its disk, or an invariant broke.
func (r *Runner) Run(ctx context.Context) error {
	if err := r.run(ctx); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}

func (r *Runner) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	tick := time.NewTimer(wait.UntilAligned(r.cfg.Tick))
	defer func() {
		tick.Stop()
		cancel()
		r.calls.Wait()
		close(r.done)
	}()
	r.step(Tick{})
	r.effects.Add(replayed{})
	for ctx.Err() == nil {
		if err := r.executeReady(ctx); err != nil {
			return err
		}
		ticks, wake := tick.C, r.wake
		if r.effects.Full() {
			ticks, wake = nil, nil
		}
		select {
		case <-ctx.Done():
		case result := <-r.written:
			if result.err != nil {
				return result.err
			}
			r.effects.FinishWrite()
			r.put(Persisted{result.took})
		case <-ticks:
			tick.Reset(wait.UntilAligned(r.cfg.Tick))
			r.step(Tick{})
		case <-wake:
			if ev, ok := r.next(); ok {
				wait.Signal(r.wake) // there may be more
				r.step(ev)
			}
		}
	}
	return nil
}

func (r *Runner) put(ev Event) {
	r.mu.Lock()
	r.queue = append(r.queue, ev)
	r.mu.Unlock()
	wait.Signal(r.wake)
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

// replayed follows the effects of the first Step, which apply old decisions again.
type replayed struct{}

func (replayed) effect() {}

// step delivers an event. A new view follows its effects, so no reader sees a generation before it is
// durable and replication has it.
func (r *Runner) step(ev Event) {
	effects := r.machine.Step(r.cfg.Now(), ev)
	r.effects.Add(effects...)
	changed := false
	for _, e := range effects {
		switch e.(type) {
		case Changed, Persist:
			changed = true
		}
	}
	if changed || r.latest.stale(r.machine) {
		r.latest = newView(r.machine, r.latest)
		r.effects.Add(r.latest)
	}
}

// executeReady executes the effects that do not wait for the disk, and starts the next write.
func (r *Runner) executeReady(ctx context.Context) error {
	for e, ok := r.effects.Next(); ok; e, ok = r.effects.Next() {
		if err := r.execute(ctx, e); err != nil {
			return err
		}
	}
	if batch, ok := r.effects.StartWrite(); ok {
		r.calls.Go(func() { r.written <- r.writer.persist(ctx, batch) })
	}
	return nil
}

func (r *Runner) execute(ctx context.Context, e Effect) error {
	switch e := e.(type) {
	case *view:
		r.publish(e)
	case replayed:
		r.started = true
	case Call:
		r.calls.Go(func() { r.call(ctx, e) })
	case Reply:
		r.mu.Lock()
		response := r.pending[e.ID]
		delete(r.pending, e.ID)
		r.mu.Unlock()
		if response != nil {
			response <- e.Resp // buffered
		}
	case Seal:
		r.cfg.Replication.Seal(e.Gen, e.Ballot)
	case Fetch:
		r.cfg.Replication.Fetch(e.Gen, e.Ballot, e.Pieces)
	case Apply:
		if r.started {
			r.metrics.decided(&e.Decision)
		}
		r.cfg.Replication.Apply(e.Decision)
	case Truncate:
		r.cfg.Replication.Apply(e.Decision)
	case Open:
		if !e.Promised.IsZero() { // seal first, so that no append slips in; a Seal effect follows
			r.cfg.Replication.Seal(e.Gen, e.Promised)
		}
		r.cfg.Replication.Open(e.Gen, e.Begins, e.PollsFrom)
	case LogEntry:
		r.writeLog(e)
	case Reject:
		r.log.Warn().Int("peer", int(e.Peer)).Err(e.Why).Msg("peer rejected")
		if r.cfg.Reject != nil {
			r.cfg.Reject(e.Peer, e.Why)
		}
	case Fatal:
		return e.Err
	}
	return nil
}

func (r *Runner) call(ctx context.Context, c Call) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	resp, err := r.send(ctx, c)
	r.put(Response{Call: c.ID, From: c.To, Req: c.Req, Resp: resp, Err: err})
}

func (r *Runner) send(ctx context.Context, c Call) (any, error) {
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

func (r *Runner) writeLog(n LogEntry) {
	ev := r.log.WithLevel(zerolog.Level(n.Level))
	for _, f := range n.Fields {
		if err, ok := f.Value.(error); ok {
			ev = ev.Err(err)
			continue
		}
		ev = ev.Any(f.Key, f.Value)
	}
	ev.Msg(n.Msg)
}

// Handle serves a peer's request; Request lists the types. It fails with the error of ctx,
// topology.ErrBusy or topology.ErrShuttingDown.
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
	response := make(chan any, 1)
	r.mu.Lock()
	if len(r.pending) >= maxPending {
		r.mu.Unlock()
		return nil, fmt.Errorf("ownership has %d requests waiting: %w", maxPending, topology.ErrBusy)
	}
	r.lastID++
	id := r.lastID
	r.pending[id] = response
	r.mu.Unlock()
	r.put(Request{ID: id, From: from, Req: req})
	select {
	case resp := <-response:
		return resp, nil
	case <-ctx.Done():
		r.abandon(id)
		return nil, ctx.Err()
	case <-r.done:
		r.abandon(id)
		return nil, errStopped
	}
}

// abandon withdraws a request whose caller has gone. While the Sequencer is full, a peer's retries
// would otherwise fill the memory, and each would be persisted ahead of the one that still matters.
func (r *Runner) abandon(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, id)
	r.queue = slices.DeleteFunc(r.queue, func(ev Event) bool {
		a, ok := ev.(Request)
		return ok && a.ID == id
	})
}

// PeerSeen and PeerDown deliver the failure detector's events.
func (r *Runner) PeerSeen(info topology.BrokerInfo) { r.put(PeerSeen{info}) }
func (r *Runner) PeerDown(o topology.Ordinal)       { r.put(PeerDown{o}) }

// Goodbye reports that a peer is shutting down. It names the incarnation, so that a late goodbye does
// not affect the next.
func (r *Runner) Goodbye(info topology.BrokerInfo) { r.put(PeerLeaving{info.Ordinal, info.Run}) }

// Rejected reports that a peer rejected this broker (see RejectionError).
func (r *Runner) Rejected(peer topology.Ordinal, why error) { r.put(Rejected{peer, why}) }

// LeaderSilent, LostMajority, CannotWrite and Behind deliver replication's events.
func (r *Runner) LeaderSilent(gen topology.GenerationID, silent bool) {
	r.put(LeaderSilent{gen, silent})
}
func (r *Runner) LostMajority(gen topology.GenerationID)                  { r.put(LostMajority{gen}) }
func (r *Runner) CannotWrite(gen topology.GenerationID, why string)       { r.put(CannotWrite{gen, why}) }
func (r *Runner) Behind(peer topology.Ordinal, gen topology.GenerationID) { r.put(Behind{peer, gen}) }

// LongCatchUp asks for a successor of a generation that this broker leads (P3).
func (r *Runner) LongCatchUp(gen topology.GenerationID) { r.put(LongCatchUp{gen}) }

// SetHealth reports a new assessment of this broker and its neighbors (O22).
func (r *Runner) SetHealth(h Health) { r.put(h) }

// DiskWait returns how long the running write of votes has taken, or 0 if there is none.
func (r *Runner) DiskWait() time.Duration { return r.writer.running.Elapsed() }

// FaultsChanged reports the followers that do not keep up with this broker (O24).
func (r *Runner) FaultsChanged(followers []topology.FaultyFollower) { r.put(FaultsChanged{followers}) }

// Writable reports whether this broker's disk accepts records (O19).
func (r *Runner) Writable(writable bool) { r.put(Writable(writable)) }

// Sealed and Fetched complete Seal and Fetch.
func (r *Runner) Sealed(s Sealed) { r.put(s) }
func (r *Runner) Fetched(gen topology.GenerationID, b topology.Ballot, err error) {
	r.put(Fetched{gen, b, err})
}

// Resize reports a new cluster size or epoch from discovery (R4).
func (r *Runner) Resize(n int, epoch int64) { r.put(Size{n, epoch}) }

// LogsTruncated reports that the logs are durably truncated for these decisions.
func (r *Runner) LogsTruncated(decisions []uuid.UUID) { r.put(LogsTruncated{decisions}) }

// Leave hands over this broker's ranges. It returns nil once no other broker can take over any more.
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

// Recover declares disks permanently lost (O17). This broker closes each range that lost its majority
// once the remaining replicas are up. A rejected request returns topology.ErrInvalid.
func (r *Runner) Recover(ctx context.Context, req topology.Recover) (topology.Recovered, error) {
	resp, err := r.handle(ctx, r.cfg.Machine.Self, req)
	if err != nil {
		return topology.Recovered{}, err
	}
	result, ok := resp.(topology.Recovered)
	switch {
	case !ok:
		return result, errors.New("recover: no response")
	case result.Refused != "":
		return result, fmt.Errorf("%w: %s", topology.ErrInvalid, result.Refused)
	}
	return result, nil
}
