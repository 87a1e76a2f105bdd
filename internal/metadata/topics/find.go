package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Find is like Lookup, but asks the name's leader if this broker does not know the topic (T2). It
// returns topology.ErrUnknownTopic or the errors of Create.
func (c *Catalogue) Find(ctx context.Context, name string) (topology.Topic, error) {
	if t, ok := c.Lookup(name); ok {
		return t, nil
	}
	if err := topology.CheckTopicName(name, true); err != nil {
		return topology.Topic{}, err
	}
	res, err := c.router.do(ctx, request{Op: opFind, Name: name})
	return res.Topic, err
}

// Current is like Find, but always asks the name's leader, and a quorum confirms its response (P12). It is
// for actions that must cover every partition. They then name the topic by its ID.
func (c *Catalogue) Current(ctx context.Context, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, false); err != nil {
		return topology.Topic{}, err
	}
	res, err := c.router.do(ctx, request{Op: opFind, Name: name, MinPartitions: math.MaxInt32})
	if err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		err = fmt.Errorf("%w: cannot confirm the state of topic %q: %v", topology.ErrUnavailable, name, err)
	}
	return res.Topic, err
}

// FindPartition implements core.PartitionFinder.
func (c *Catalogue) FindPartition(ctx context.Context, t topology.Topic, p topology.Partition) (topology.Topic, error) {
	if int(p) < t.Partitions || topology.IsInternalTopic(t.Name) { // internal topics never grow
		return t, core.CheckPartition(&t, p)
	}
	if known, ok := c.Lookup(t.Name); ok && known.ID == t.ID && int(p) < known.Partitions {
		return known, nil
	}
	res, err := c.router.do(ctx, request{Op: opFind, Name: t.Name, MinPartitions: int(p) + 1})
	switch {
	case errors.Is(err, topology.ErrUnknownTopic):
		return t, err
	case err != nil:
		return t, fmt.Errorf("%w: cannot confirm whether topic %q has partition %d: %v", topology.ErrUnavailable, t.Name, p, err)
	case res.ID != t.ID: // a retry finds the new topic
		return t, fmt.Errorf("%w: topic %q was deleted and created again", topology.ErrUnavailable, t.Name)
	}
	return res.Topic, core.CheckPartition(&res.Topic, p)
}

// Renew returns the topic that now has the name of t, after a peer has reported t as deleted. It
// returns topology.ErrUnknownTopic if there is none, or the errors of Create.
func (c *Catalogue) Renew(ctx context.Context, t *topology.Topic) (topology.Topic, error) {
	if now, ok := c.Lookup(t.Name); ok && now.ID != t.ID {
		return now, nil
	}
	res, err := c.router.do(ctx, request{Op: opFind, Name: t.Name})
	if !errors.Is(err, topology.ErrUnknownTopic) {
		return res.Topic, err
	}
	for _, peer := range c.cfg.Peers.Live() { // fetch the tombstone, so that Ensure can create the name again
		if c.Known(t.ID) != Known || c.resolver.fetchFrom(ctx, peer, t.ID) != nil && ctx.Err() != nil {
			break
		}
	}
	return topology.Topic{}, err
}

// DefaultPartitions returns the partition count of a topic that Ensure would create now.
func (c *Catalogue) DefaultPartitions() int { return c.cfg.Partitions() }

// Ensure finds a topic or, with AutoCreate, creates it with the defaults (T2). It asks the name's
// leader first, so concurrent calls create one topic. It returns topology.ErrInvalid for an invalid
// name, ErrUnknownTopic without AutoCreate, or the errors of Create.
func (c *Catalogue) Ensure(ctx context.Context, name string) (topology.Topic, error) {
	if err := topology.CheckTopicName(name, false); err != nil {
		return topology.Topic{}, err
	}
	if t, ok := c.Lookup(name); ok {
		return t, nil
	}
	c.mu.Lock() // concurrent calls for one name share a request to its leader
	f := c.ensuring[name]
	if f == nil {
		f = &ensureCall{done: make(chan struct{})}
		c.ensuring[name] = f
		c.mu.Unlock()
		f.topic, f.err = c.findOrCreate(context.WithoutCancel(ctx), name)
		c.mu.Lock()
		delete(c.ensuring, name)
		close(f.done)
		c.mu.Unlock()
		return f.topic, f.err // the result is known, even if ctx has ended
	}
	c.mu.Unlock()
	select {
	case <-f.done:
		return f.topic, f.err
	case <-ctx.Done():
		return topology.Topic{}, fmt.Errorf("look up topic %q: %w: %w", name, topology.ErrUnavailable, ctx.Err())
	}
}

// ensureCall is a findOrCreate in flight. topic and err are valid once done is closed.
type ensureCall struct {
	done  chan struct{}
	topic topology.Topic
	err   error
}

func (c *Catalogue) findOrCreate(ctx context.Context, name string) (topology.Topic, error) {
	if forbidden := c.checkAutoCreate(name); forbidden != nil {
		res, err := c.router.do(ctx, request{Op: opFind, Name: name})
		if errors.Is(err, topology.ErrUnknownTopic) {
			err = forbidden
		}
		return res.Topic, err
	}
	// The partitioner cannot change later, so it must not depend on which broker leads the name.
	t, _, err := c.Create(ctx, name, 0, topology.TopicConfig{Partitioner: new(c.cfg.Defaults.Partitioner)})
	if errors.Is(err, topology.ErrConflict) {
		if existing, err := c.Find(ctx, name); err == nil { // created concurrently, with other settings
			return existing, nil
		}
	}
	return t, err
}

func (c *Catalogue) checkAutoCreate(name string) error {
	switch {
	case !c.cfg.AutoCreate:
		return fmt.Errorf("%w: %q does not exist, and topic-auto-create is disabled", topology.ErrUnknownTopic, name)
	case c.cfg.CheckAutoCreate != nil:
		return c.cfg.CheckAutoCreate(name)
	}
	return nil
}

// Learn asks the peers for an unknown topic ID in the background. It drops the request if the queue
// is full, or if the ID was requested within the last second.
func (c *Catalogue) Learn(id uuid.UUID) {
	if c.Known(id) != Unknown {
		return
	}
	select {
	case c.resolver.queue <- id:
	default:
	}
}

// Fetch returns once the view has a topic or tombstone with that ID. It asks the leader of name, if
// one is given, and then the peers. It returns topology.ErrUnknownTopic if none of them knows the ID.
func (c *Catalogue) Fetch(ctx context.Context, id uuid.UUID, name string) error {
	if c.Known(id) != Unknown {
		return nil
	}
	if name != "" {
		if _, err := c.router.do(ctx, request{Op: opFind, Name: name}); err != nil {
			return err
		}
		if c.Known(id) != Unknown {
			return nil
		}
	}
	return c.resolver.fetch(ctx, id)
}

// CheckExisted returns manifest.ErrNeverExisted if no topic of that name ever had the ID. It cannot
// know that once a snapshot may have dropped the tombstone (T6). This broker must lead the name.
func (c *Catalogue) CheckExisted(ctx context.Context, name string, id uuid.UUID) error {
	p := c.view.partitionOf(name)
	return c.snapshotter.asLeader(ctx, p, func() error {
		hasAllTombstones := p.floor == 0 && c.cfg.Log.Info(p.log()).Start == 0
		if hasAllTombstones && c.Known(id) == Unknown {
			return manifest.ErrNeverExisted
		}
		return nil
	})
}

// resolver fetches entries from peers by topic ID, for messages that name no topic (T3).
type resolver struct {
	cfg   *Config
	index *index
	view  *view

	findCall call.Call[call.Raw, *entry] // the request is the ID as text

	queue chan uuid.UUID          // from Catalogue.Learn
	asked map[uuid.UUID]time.Time // the last request for each ID; owned by run
}

// askInterval is the minimum time between two background requests for one ID.
const askInterval = time.Second

// run serves the queue until ctx ends. It has its own goroutine, because replication waits for it.
func (r *resolver) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-r.queue:
			now := time.Now()
			if now.Sub(r.asked[id]) < askInterval {
				continue
			}
			if len(r.asked) >= 10_000 {
				clear(r.asked)
			}
			r.asked[id] = now
			if err := r.fetch(ctx, id); err != nil {
				r.cfg.Logger.Debug().Err(err).Stringer("id", id).Msg("topic ID is unknown to all reachable brokers")
			}
		}
	}
}

// fetch asks one peer after another until the ID is known.
func (r *resolver) fetch(ctx context.Context, id uuid.UUID) error {
	for _, peer := range r.cfg.Peers.Live() {
		if r.index.known(id) != Unknown {
			return nil
		}
		if err := r.fetchFrom(ctx, peer, id); err != nil && ctx.Err() != nil {
			return err
		}
	}
	if r.index.known(id) == Unknown {
		return fmt.Errorf("%w: id %s", topology.ErrUnknownTopic, id)
	}
	return nil
}

func (r *resolver) fetchFrom(ctx context.Context, peer topology.Ordinal, id uuid.UUID) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.TellTimeout)
	defer cancel()
	e, err := r.findCall.At(ctx, peer, call.Raw(id.String()))
	if err = cmp.Or(err, e.check()); err != nil {
		return err
	}
	return r.view.learn(ctx, []*entry{e})
}

func (r *resolver) handleFind(_ context.Context, body call.Raw) (*entry, error) {
	id, err := uuid.ParseBytes(body)
	if err != nil {
		return nil, fmt.Errorf("%w topic ID: %w", topology.ErrInvalid, err)
	}
	e := r.index.entry(id)
	if e == nil {
		return nil, fmt.Errorf("%w: id %s", topology.ErrUnknownTopic, id)
	}
	return e, nil
}
