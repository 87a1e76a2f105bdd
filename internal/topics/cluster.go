package topics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// The calls between brokers. Bodies are JSON.
const (
	callChange = "topics/change" // request → result, at the leader of the name
	callLearn  = "topics/learn"  // []entry → nothing
	callDigest = "topics/digest" // digests → differences
	callFind   = "topics/find"   // uuid.UUID → entry

	callRelease = "topics/release" // releaseRequest → []uuid.UUID; needs Level4
)

type op string

const (
	opFind   op = "find" // the topic as its leader knows it, or topology.ErrUnknownTopic
	opCreate op = "create"
	opUpdate op = "update"
	opDelete op = "delete"
)

// request is a change of a topic.
type request struct {
	Op         op                   `json:"op"`
	Name       string               `json:"name"`
	Partitions int                  `json:"partitions,omitempty"`
	Config     topology.TopicConfig `json:"config"`
	Patch      topology.TopicPatch  `json:"patch"`
	Principal  string               `json:"principal,omitempty"` // of a creation; ignored below Level4
}

// result is the topic after a change; a deleted one after a deletion.
type result struct {
	entry
	Made bool `json:"made,omitempty"` // by this very request
}

// Calls are the calls of other brokers that this one answers, by name.
func (c *Catalogue) Calls() map[string]Handler {
	return map[string]Handler{
		callChange: c.handleChange, callLearn: c.handleLearn, callDigest: c.handleDigest, callFind: c.handleFind,
		callRelease: c.handleRelease,
	}
}

func (c *Catalogue) alone() bool { return c.cfg.Peers == nil }

// Pauses between attempts to reach the leader of a name.
const (
	firstPause = 20 * time.Millisecond
	mostPause  = 300 * time.Millisecond
)

// do has the leader of the name carry out r (T1), and waits up to HoldTimeout while there is none. What was tried without
// knowing its outcome is tried again, for a change until the deadline of ctx: all of it may be done twice.
func (c *Catalogue) do(ctx context.Context, r request) (result, error) {
	if !c.loaded.Load() {
		return result{}, fmt.Errorf("%w: %w", topology.ErrUnavailable, errNotLoaded)
	}
	if c.alone() {
		return c.attempt(ctx, r)
	}
	unknown := false // an attempt may have done it
	until := time.Now().Add(c.cfg.HoldTimeout)
	for pause := firstPause; ; pause = min(2*pause, mostPause) {
		res, err := c.attempt(ctx, r)
		switch {
		case err == nil:
			return res, nil
		case unknown && r.Op == opDelete && errors.Is(err, topology.ErrUnknownTopic):
			return result{}, nil
		case errors.Is(err, errNoAnswer):
			unknown = true
			if deadline, ok := ctx.Deadline(); ok && r.Op != opFind { // the leader may only be slow
				until = deadline
			}
		case !retriable(err):
			return res, err
		}
		if rest := time.Until(until); rest < pause || !wait.Sleep(ctx, pause) {
			if unknown && !errors.Is(err, topology.ErrOutcomeUnknown) {
				return result{}, fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
			}
			return result{}, err
		}
	}
}

// errNoAnswer means that a call may or may not have been carried out.
var errNoAnswer = fmt.Errorf("%w: the topic's leader did not respond", topology.ErrOutcomeUnknown)

func retriable(err error) bool {
	return !errors.Is(err, topology.ErrOutcomeUnknown) && (errors.Is(err, topology.ErrNotLeader) ||
		errors.Is(err, topology.ErrGenerationClosed) || errors.Is(err, topology.ErrUnavailable))
}

// attempt carries r out here, or has the leader do it.
func (c *Catalogue) attempt(ctx context.Context, r request) (result, error) {
	if err := c.checkLevel(r); err != nil {
		return result{}, err
	}
	if c.alone() {
		return c.carryOut(ctx, r)
	}
	start := topology.TopicsTopic.PartitionToken(c.of(r.Name).id)
	if _, err := c.cfg.Leadership.Lead(start); err == nil {
		return c.carryOut(ctx, r)
	}
	leader, err := c.cfg.Leadership.Leader(start)
	if err != nil {
		return result{}, fmt.Errorf("%s topic %q: %w", r.Op, r.Name, err)
	}
	if !slices.Contains(c.cfg.Peers.Live(), leader) {
		return result{}, fmt.Errorf("%s topic %q: its leader, broker %d, is down: %w", r.Op, r.Name, leader, topology.ErrUnavailable)
	}
	body, err := json.Marshal(r)
	if err != nil {
		return result{}, fmt.Errorf("%s topic %q: %w", r.Op, r.Name, err)
	}
	callCtx, cancel := context.WithTimeout(ctx, c.cfg.AppendTimeout)
	defer cancel()
	answer, err := c.cfg.Peers.Call(callCtx, leader, callChange, body)
	if refusesRequest(err) {
		return result{}, err // as if it were carried out here
	}
	if err != nil {
		if !isTopology(err) || errors.Is(err, topology.ErrOutcomeUnknown) {
			err = fmt.Errorf("%w: %w", errNoAnswer, err)
		}
		return result{}, fmt.Errorf("%s topic %q at broker %d: %w", r.Op, r.Name, leader, err)
	}
	res, err := decodeResult(answer)
	if err != nil {
		return result{}, fmt.Errorf("%s topic %q at broker %d: %w", r.Op, r.Name, leader, err)
	}
	c.learn(ctx, []*entry{&res.entry})
	return res, nil
}

// refusesRequest tells an error that any leader would give.
func refusesRequest(err error) bool {
	return !errors.Is(err, topology.ErrOutcomeUnknown) &&
		(errors.Is(err, topology.ErrUnknownTopic) || errors.Is(err, topology.ErrConflict) || errors.Is(err, topology.ErrInvalid))
}

// isTopology tells errors that the leader gave itself.
func isTopology(err error) bool {
	for _, known := range []error{
		topology.ErrUnknownTopic, topology.ErrNotLeader, topology.ErrBusy, topology.ErrUnavailable, topology.ErrShuttingDown, topology.ErrDiskFull,
		topology.ErrTooLarge, topology.ErrConflict, topology.ErrGenerationClosed, topology.ErrOutcomeUnknown, topology.ErrInvalid,
	} {
		if errors.Is(err, known) {
			return true
		}
	}
	return false
}

func decodeResult(b []byte) (result, error) {
	e, err := decodeEntry(b)
	if err != nil {
		return result{}, err
	}
	var made struct{ Made bool }
	err = json.Unmarshal(b, &made)
	return result{entry: *e, Made: made.Made}, err
}

// carryOut executes r at the leader of the name. A result without a write is not fenced by a seal, so
// a quorum must confirm that no successor could have created or deleted the topic (P12).
func (c *Catalogue) carryOut(ctx context.Context, r request) (result, error) {
	if c.alone() {
		return c.execute(ctx, r)
	}
	received := time.Now()
	start := topology.TopicsTopic.PartitionToken(c.of(r.Name).id)
	version, err := c.cfg.Leadership.Lead(start)
	if err != nil {
		return result{}, fmt.Errorf("%s topic %q: %w", r.Op, r.Name, err)
	}
	res, err := c.execute(ctx, r)
	if refusesRequest(err) || err == nil && r.Op == opCreate && !res.Made {
		if err := c.confirm(ctx, start, version, received); err != nil {
			return result{}, fmt.Errorf("%s topic %q: %w", r.Op, r.Name, err)
		}
	}
	return res, err
}

// confirm returns nil if a quorum confirms the generation with the given version. A later generation
// of this broker does not count, because another leader may have changed the topic in between.
func (c *Catalogue) confirm(ctx context.Context, start token.Token, version topology.Version, since time.Time) error {
	if err := c.cfg.Leadership.Confirm(ctx, start, since); err != nil {
		return err
	}
	if current, err := c.cfg.Leadership.Lead(start); err != nil || current != version {
		return fmt.Errorf("%w: the leader changed during the request", topology.ErrUnavailable)
	}
	return nil
}

func (c *Catalogue) execute(ctx context.Context, r request) (result, error) {
	switch r.Op {
	case opFind:
		live, err := c.change(ctx, r.Name, func(*topology.Topic) (*topology.Topic, error) { return nil, nil })
		if err == nil && live == nil {
			err = unknown(r.Name)
		}
		if err != nil {
			return result{}, err
		}
		return result{entry: *live}, nil
	case opCreate:
		return c.create(ctx, r)
	case opUpdate:
		return c.update(ctx, r)
	case opDelete:
		return c.remove(ctx, r.Name)
	}
	return result{}, fmt.Errorf("%w topic operation: %q", topology.ErrInvalid, r.Op)
}

func unknown(name string) error {
	return fmt.Errorf("%w: %q", topology.ErrUnknownTopic, name)
}

// handleChange carries out what another broker takes this one for the leader of. It is not sent on again: the other one
// looks the leader up once more.
func (c *Catalogue) handleChange(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var r request
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, fmt.Errorf("%w topic change: %w", topology.ErrInvalid, err)
	}
	if !c.loaded.Load() {
		return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, errNotLoaded)
	}
	res, err := c.carryOut(ctx, r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(res)
}

// finding is a question for a topic by name that is under way.
type finding struct {
	done  chan struct{}
	topic topology.Topic
	err   error
}

// ensure asks the leader of the name for a topic that is not known here, and has it made where that is allowed. One
// question for a name is under way at a time.
func (c *Catalogue) ensure(ctx context.Context, name string, cfg topology.TopicConfig) (topology.Topic, error) {
	if c.alone() && c.cfg.AutoCreate {
		return c.autoCreate(ctx, name, cfg)
	}
	if c.alone() {
		return topology.Topic{}, c.noAutoCreate(name)
	}
	c.mu.Lock()
	f := c.finding[name]
	if f == nil {
		f = &finding{done: make(chan struct{})}
		c.finding[name] = f
		c.mu.Unlock()
		f.topic, f.err = c.ask(context.WithoutCancel(ctx), name, cfg)
		c.mu.Lock()
		delete(c.finding, name)
		close(f.done)
	}
	c.mu.Unlock()
	select {
	case <-f.done:
		return f.topic, f.err
	case <-ctx.Done():
		return topology.Topic{}, fmt.Errorf("look up topic %q: %w: %w", name, topology.ErrUnavailable, ctx.Err())
	}
}

func (c *Catalogue) ask(ctx context.Context, name string, cfg topology.TopicConfig) (topology.Topic, error) {
	if c.cfg.AutoCreate {
		return c.autoCreate(ctx, name, cfg)
	}
	res, err := c.do(ctx, request{Op: opFind, Name: name})
	if errors.Is(err, topology.ErrUnknownTopic) {
		err = c.noAutoCreate(name)
	}
	return res.Topic, err
}

func (c *Catalogue) autoCreate(ctx context.Context, name string, cfg topology.TopicConfig) (topology.Topic, error) {
	t, _, err := c.Create(ctx, name, 0, cfg)
	if errors.Is(err, topology.ErrConflict) {
		if existing, err := c.Find(ctx, name); err == nil { // created concurrently, with other settings
			return existing, nil
		}
	}
	return t, err
}

func (c *Catalogue) noAutoCreate(name string) error {
	return fmt.Errorf("%w: %q does not exist, and topic-auto-create is disabled", topology.ErrUnknownTopic, name)
}

// Find is Lookup that asks the leader of the name where the topic is not known here (T2). Errors: topology.ErrUnknownTopic,
// and those of Create.
func (c *Catalogue) Find(ctx context.Context, name string) (topology.Topic, error) {
	if t, ok := c.Lookup(name); ok {
		return t, nil
	}
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, err
	}
	if c.alone() && c.loaded.Load() {
		return topology.Topic{}, fmt.Errorf("%w: %q", topology.ErrUnknownTopic, name)
	}
	res, err := c.do(ctx, request{Op: opFind, Name: name})
	return res.Topic, err
}

// Renew finds out what lives under the name of t, of which another broker says that it is deleted while it lives here: the leader
// of the name tells. Errors: topology.ErrUnknownTopic when nothing does, and those of Create.
func (c *Catalogue) Renew(ctx context.Context, t *topology.Topic) (topology.Topic, error) {
	if now, ok := c.Lookup(t.Name); ok && now.ID != t.ID {
		return now, nil
	}
	res, err := c.do(ctx, request{Op: opFind, Name: t.Name})
	if !errors.Is(err, topology.ErrUnknownTopic) || c.alone() {
		return res.Topic, err
	}
	for _, peer := range c.cfg.Peers.Live() { // so that the next request makes it anew, where that is allowed
		if c.Known(t.ID) != Known || c.findAt(ctx, peer, t.ID) != nil && ctx.Err() != nil {
			break
		}
	}
	return topology.Topic{}, err
}

// tell sends changed topics to the live peers and waits up to TellTimeout. Slower peers catch up by
// comparing digests.
func (c *Catalogue) tell(ctx context.Context, changed []topology.Topic) {
	var entries []*entry
	for _, t := range changed {
		if e := c.entryOf(t.ID); e != nil {
			entries = append(entries, e)
		}
	}
	if c.alone() || len(entries) == 0 {
		return
	}
	body, err := json.Marshal(entries)
	if err != nil {
		panic(fmt.Sprintf("topics: cannot encode an entry: %v", err)) // no field of it can fail
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.TellTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, peer := range c.cfg.Peers.Live() {
		wg.Go(func() {
			if _, err := c.cfg.Peers.Call(ctx, peer, callLearn, body); err != nil {
				c.log.Debug().Err(err).Int("peer", int(peer)).Msg("failed to notify a broker of a topic change; it will sync later")
			}
		})
	}
	wg.Wait()
}

// entryOf is the entry of a topic by its id or that of its positions log, dead or alive; nil when there is none.
func (c *Catalogue) entryOf(id uuid.UUID) *entry {
	if e := c.deadEntry(id); e != nil {
		return e
	}
	if v, ok := c.byID.Load(id); ok {
		return v.(*entry)
	}
	return nil
}

func (c *Catalogue) handleLearn(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	list, err := decodeEntries(body)
	if err != nil {
		return nil, err
	}
	if !c.loaded.Load() {
		return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, errNotLoaded)
	}
	return nil, c.learn(ctx, list)
}

func decodeEntries(body []byte) ([]*entry, error) {
	var raw []json.RawMessage
	if err := json.Unmarshal(body, &raw); err != nil {
		return nil, fmt.Errorf("%w topics: %w", topology.ErrInvalid, err)
	}
	list := make([]*entry, len(raw))
	for i, b := range raw {
		var err error
		if list[i], err = decodeEntry(b); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// learn takes entries of other brokers into the view. Data of what they say is deleted goes soon (T3).
func (c *Catalogue) learn(ctx context.Context, list []*entry) error {
	for _, e := range list {
		if err := c.learnOne(ctx, e); err != nil {
			return err
		}
	}
	kick(c.drops)
	return nil
}

func (c *Catalogue) learnOne(ctx context.Context, e *entry) error {
	p := c.of(e.Name)
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	return c.merge(p, e)
}

// kick leaves a wish in a channel of one element.
func kick(wish chan struct{}) {
	select {
	case wish <- struct{}{}:
	default:
	}
}
