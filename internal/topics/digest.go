package topics

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// digest says what a broker knows of one partition of the log of topics.
type digest struct {
	Partition topology.Partition `json:"partition"`
	Hash      uint64             `json:"hash,string"`
	After     topology.Offset    `json:"after"` // entries with a Next up to here are not wanted; -1: all are
}

// difference answers a digest with another hash. The entries are in the order of Next.
type difference struct {
	Partition topology.Partition `json:"partition"`
	Hash      uint64             `json:"hash,string"`
	Entries   []json.RawMessage  `json:"entries"`
	More      bool               `json:"more,omitempty"`  // ask again, after the last one
	Floor     topology.Offset    `json:"floor,omitempty"` // of the sender's partition (T6)
}

// Bounds of one answer.
const (
	answerBytes   = 256 << 10
	answerEntries = 1000
)

// LeadershipChanged tells that this broker leads other partitions than before, or the same ones under another version. It
// reads what it needs for that before it is asked. It returns at once.
func (c *Catalogue) LeadershipChanged() { kick(c.lead) }

// PeerUp tells that another broker has come up, which may know more. It returns at once.
func (c *Catalogue) PeerUp() { kick(c.compare) }

// Run drops what is left of deleted topics, and keeps up with the other brokers, until ctx ends.
func (c *Catalogue) Run(ctx context.Context) error {
	sweep := time.NewTicker(c.cfg.SweepInterval)
	defer sweep.Stop()
	digests := time.NewTicker(c.cfg.DigestInterval)
	defer digests.Stop()
	var learning sync.WaitGroup
	learning.Go(func() { c.learnIDs(ctx) })
	defer learning.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-sweep.C:
			c.sweep()
			c.snapshotAll(ctx)
		case <-c.drops:
			c.dropPending()
		case <-c.lead:
			c.prepareAll(ctx)
		case <-digests.C:
			c.watchMembers()
			c.followAll(ctx)
			c.compareAll(ctx)
		case <-c.compare:
			c.watchMembers()
			c.compareAll(ctx)
		}
	}
}

// learnIDs asks for the topics of ids that somebody came across, until ctx ends. Records wait for that, so it waits for
// nothing else.
func (c *Catalogue) learnIDs(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case id := <-c.ids:
			c.askFor(ctx, id)
		}
	}
}

// prepareAll reads the partitions that this broker leads now. What fails is done when it is needed.
func (c *Catalogue) prepareAll(ctx context.Context) {
	if c.alone() || !c.loaded.Load() {
		return
	}
	for _, p := range c.partitions {
		if _, err := c.cfg.Leadership.Lead(topology.TopicsTopic.PartitionToken(p.id)); err != nil || p.lock(ctx) != nil {
			continue
		}
		err := c.prepare(ctx, p)
		p.unlock()
		if err != nil {
			c.log.WithLevel(c.retries.Fail()).Err(err).Int32("partition", int32(p.id)).Msg("topic metadata partition is not writable yet")
		}
	}
	c.dropPending()
}

// followAll applies the committed records of the partitions that are led elsewhere, as Load does.
// A new leader then replays only the recent records instead of one for every topic.
func (c *Catalogue) followAll(ctx context.Context) {
	if c.alone() || !c.loaded.Load() {
		return
	}
	for _, p := range c.partitions {
		if _, err := c.cfg.Leadership.Lead(topology.TopicsTopic.PartitionToken(p.id)); err == nil || p.lock(ctx) != nil {
			continue
		}
		err := c.catchUp(ctx, p, false)
		p.unlock()
		if err != nil {
			c.log.WithLevel(c.retries.Fail()).Err(err).Int32("partition", int32(p.id)).Msg("topic metadata partition is not fully applied")
		}
	}
}

// compareAll compares digests of the partitions led elsewhere with their leaders, or with anybody where there is none.
func (c *Catalogue) compareAll(ctx context.Context) {
	if c.alone() || !c.loaded.Load() {
		return
	}
	live := c.cfg.Peers.Live()
	if len(live) == 0 {
		return
	}
	byPeer := map[topology.Ordinal][]*partition{}
	for _, p := range c.partitions {
		start := topology.TopicsTopic.PartitionToken(p.id)
		if _, err := c.cfg.Leadership.Lead(start); err == nil {
			continue
		}
		peer, err := c.cfg.Leadership.Leader(start)
		if err != nil || !slices.Contains(live, peer) {
			peer = live[rand.IntN(len(live))]
		}
		byPeer[peer] = append(byPeer[peer], p)
	}
	for peer, list := range byPeer {
		if err := c.compareWith(ctx, peer, list); err != nil && ctx.Err() == nil {
			c.log.WithLevel(c.retries.Fail()).Err(err).Int("peer", int(peer)).Msg("failed to compare topic metadata")
		}
	}
	kick(c.drops)
}

// compareWith makes the partitions hold all that peer knows: what is above the highest known first, and if that does not
// make them equal, all.
func (c *Catalogue) compareWith(ctx context.Context, peer topology.Ordinal, list []*partition) error {
	ask := make(map[topology.Partition]digest, len(list))
	for _, p := range list {
		d, err := c.digestOf(ctx, p)
		if err != nil {
			return err
		}
		ask[p.id] = d
	}
	all := map[topology.Partition]bool{}
	for len(ask) > 0 {
		answer, err := c.askDigests(ctx, peer, ask)
		if err != nil {
			return err
		}
		next := map[topology.Partition]digest{}
		for _, diff := range answer {
			d, asked := ask[diff.Partition]
			if !asked {
				continue
			}
			last, err := c.learnDifference(ctx, diff)
			if err != nil {
				return err
			}
			now, err := c.digestOf(ctx, c.partitions[diff.Partition])
			switch {
			case err != nil:
				return err
			case diff.More && last > d.After:
				now.After = last
				next[diff.Partition] = now
			case now.Hash != diff.Hash && !all[diff.Partition]:
				all[diff.Partition] = true
				now.After = -1
				next[diff.Partition] = now
			case now.Hash != diff.Hash && !diff.More && diff.Floor > 0:
				if err := c.adoptFloor(ctx, c.partitions[diff.Partition], diff.Floor); err != nil {
					return err
				}
			}
		}
		ask = next
	}
	return nil
}

func (c *Catalogue) digestOf(ctx context.Context, p *partition) (digest, error) {
	if err := p.lock(ctx); err != nil {
		return digest{}, err
	}
	defer p.unlock()
	return digest{Partition: p.id, Hash: p.hash, After: p.highest}, nil
}

func (c *Catalogue) askDigests(ctx context.Context, peer topology.Ordinal, ask map[topology.Partition]digest) ([]difference, error) {
	list := make([]digest, 0, len(ask))
	for _, p := range c.partitions {
		if d, ok := ask[p.id]; ok {
			list = append(list, d)
		}
	}
	body, err := json.Marshal(list)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.DigestInterval)
	defer cancel()
	answer, err := c.cfg.Peers.Call(ctx, peer, callDigest, body)
	if err != nil {
		return nil, err
	}
	var diffs []difference
	if err := json.Unmarshal(answer, &diffs); err != nil {
		return nil, fmt.Errorf("%w digest response: %w", topology.ErrInvalid, err)
	}
	return diffs, nil
}

// learnDifference returns the highest Next of the entries.
func (c *Catalogue) learnDifference(ctx context.Context, diff difference) (last topology.Offset, _ error) {
	last = -1
	for _, raw := range diff.Entries {
		e, err := decodeEntry(raw)
		if err != nil {
			return last, err
		}
		if err := c.learnOne(ctx, e); err != nil {
			return last, err
		}
		last = max(last, e.Next)
	}
	return last, nil
}

func (c *Catalogue) handleDigest(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	var list []digest
	if err := json.Unmarshal(body, &list); err != nil || len(list) > len(c.partitions) {
		return nil, fmt.Errorf("%w topic digests: %v", topology.ErrInvalid, err)
	}
	if !c.loaded.Load() {
		return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, errNotLoaded)
	}
	diffs := []difference{}
	room := answerBytes
	for _, d := range list {
		if d.Partition < 0 || int(d.Partition) >= len(c.partitions) {
			return nil, fmt.Errorf("%w topic digest: partition %d", topology.ErrInvalid, d.Partition)
		}
		diff, differs, err := c.differenceTo(ctx, d, &room)
		if err != nil {
			return nil, err
		}
		if differs {
			diffs = append(diffs, diff)
		}
	}
	return json.Marshal(diffs)
}

// differenceTo lists what the sender of d may lack, as far as room goes. Entries of one Next are not parted: those without
// one are few.
func (c *Catalogue) differenceTo(ctx context.Context, d digest, room *int) (difference, bool, error) {
	p := c.partitions[d.Partition]
	if err := p.lock(ctx); err != nil {
		return difference{}, false, err
	}
	defer p.unlock()
	diff := difference{Partition: d.Partition, Hash: p.hash, Entries: []json.RawMessage{}, Floor: p.floor}
	if d.Hash == p.hash {
		return diff, false, nil
	}
	last := d.After
	for _, e := range c.entriesOf(p) {
		if e.Next <= d.After {
			continue
		}
		if e.Next != last && (*room <= 0 || len(diff.Entries) >= answerEntries) {
			diff.More = true
			break
		}
		b := e.encode()
		diff.Entries = append(diff.Entries, b)
		*room -= len(b)
		last = e.Next
	}
	return diff, true, nil
}

// Knowledge is what is known of an id.
type Knowledge int

const (
	Unknown Knowledge = iota
	Known
	Deleted
)

// Known tells whether a topic with that id, or the topic of that positions log, lives (T3). It takes no lock.
func (c *Catalogue) Known(id uuid.UUID) Knowledge {
	if _, ok := c.byID.Load(id); ok || isInternal(id) {
		return Known
	}
	if c.isDead(id) {
		return Deleted
	}
	return Unknown
}

// IsDeleted reports whether Known returns Deleted. It rarely has to search the live topics.
func (c *Catalogue) IsDeleted(id uuid.UUID) bool { return c.isDead(id) && c.Known(id) == Deleted }

// Layout returns the layout of a topic or its offsets log, or 0 if the id is unknown or deleted.
func (c *Catalogue) Layout(id uuid.UUID) topology.Layout {
	if v, ok := c.byID.Load(id); ok {
		return v.(*entry).Topic.Layout()
	}
	if id == topology.AccountsTopic.ID {
		return topology.AccountsTopic.Layout()
	}
	if isInternal(id) {
		return topology.TopicsTopic.Layout()
	}
	return 0
}

// Learn has the other brokers asked for the topic of an id that is unknown here. It returns at once; ids that come faster
// than they can be asked for are dropped, and one is asked for once a second at most.
func (c *Catalogue) Learn(id uuid.UUID) {
	if c.alone() || c.Known(id) != Unknown {
		return
	}
	select {
	case c.ids <- id:
	default:
	}
}

// askPause is how often an id is asked for.
const askPause = time.Second

func (c *Catalogue) askFor(ctx context.Context, id uuid.UUID) {
	now := c.cfg.Now()
	if now.Sub(c.asked[id]) < askPause {
		return
	}
	if len(c.asked) >= 10_000 {
		clear(c.asked)
	}
	c.asked[id] = now
	if err := c.find(ctx, id); err != nil {
		c.log.Debug().Err(err).Stringer("id", id).Msg("topic ID is unknown to all reachable brokers")
	}
}

// Fetch returns once the topic of that id is known here, dead or alive: it asks the leader of the name, if one is given,
// and else the other brokers. Errors: topology.ErrUnknownTopic when nobody who answers knows it.
func (c *Catalogue) Fetch(ctx context.Context, id uuid.UUID, name string) error {
	if c.Known(id) != Unknown || c.alone() {
		return nil
	}
	if name != "" {
		if _, err := c.do(ctx, request{Op: opFind, Name: name}); err != nil {
			return err
		}
		if c.Known(id) != Unknown {
			return nil
		}
	}
	return c.find(ctx, id)
}

// find asks one broker after the other for an id.
func (c *Catalogue) find(ctx context.Context, id uuid.UUID) error {
	for _, peer := range c.cfg.Peers.Live() {
		if c.Known(id) != Unknown {
			return nil
		}
		if err := c.findAt(ctx, peer, id); err != nil && ctx.Err() != nil {
			return err
		}
	}
	if c.Known(id) == Unknown {
		return fmt.Errorf("%w: id %s", topology.ErrUnknownTopic, id)
	}
	return nil
}

func (c *Catalogue) findAt(ctx context.Context, peer topology.Ordinal, id uuid.UUID) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.TellTimeout)
	defer cancel()
	answer, err := c.cfg.Peers.Call(ctx, peer, callFind, []byte(id.String()))
	if err != nil {
		return err
	}
	e, err := decodeEntry(answer)
	if err != nil {
		return err
	}
	return c.learn(ctx, []*entry{e})
}

func (c *Catalogue) handleFind(_ context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
	id, err := uuid.ParseBytes(body)
	if err != nil {
		return nil, fmt.Errorf("%w topic ID: %w", topology.ErrInvalid, err)
	}
	e := c.entryOf(id)
	if e == nil {
		return nil, fmt.Errorf("%w: id %s", topology.ErrUnknownTopic, id)
	}
	return e.encode(), nil
}
