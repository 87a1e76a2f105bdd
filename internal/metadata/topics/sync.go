package topics

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// syncer keeps the view current with the rest of the cluster:
//
//  1. A leader broadcasts the entries that it has written, before it responds to the client.
//  2. Every DigestInterval, a replica replays its copy of the log.
//  3. It then sends each partition's digest to the leader. If the hashes differ, it fetches the
//     entries above its highest offset, and all entries if they still differ.
type syncer struct {
	cfg     *Config
	index   *index
	view    *view
	dropper *dropper

	learnCall  call.Call[[]*entry, call.None]
	digestCall call.Call[[]digest, []difference]

	retries                   wait.Streak
	peerUp, leadershipChanged signal
}

// digest summarizes a broker's view of one partition of the log.
type digest struct {
	Partition topology.Partition `json:"partition"`
	Hash      uint64             `json:"hash,string"`
	After     topology.Offset    `json:"after"` // requests the entries with a higher Next; -1 for all
	// Led requires the receiver to lead the partition, and to replay it first.
	Led bool `json:"led,omitempty"`
}

// difference is the response to a digest with another hash. The entries are sorted by Next.
type difference struct {
	Partition topology.Partition `json:"partition"`
	Hash      uint64             `json:"hash,string"`
	Entries   []json.RawMessage  `json:"entries"`
	More      bool               `json:"more,omitempty"`  // entries remain after the last one
	Floor     topology.Offset    `json:"floor,omitempty"` // of the sender's partition (T6)
}

// Limits of a response: its bytes, and the entries of each partition.
const (
	maxResponseBytes   = 256 << 10
	maxResponseEntries = 1000
)

// broadcast sends changed topics to the live peers and waits up to TellTimeout.
func (s *syncer) broadcast(ctx context.Context, changed []topology.Topic) {
	var entries []*entry
	for _, t := range changed {
		if e := s.index.entry(t.ID); e != nil {
			entries = append(entries, e)
		}
	}
	if len(entries) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.TellTimeout)
	defer cancel()
	for _, r := range s.learnCall.AtEach(ctx, s.cfg.Peers.Live(), entries) {
		if r.Err != nil {
			s.cfg.Logger.Debug().Err(r.Err).Int("peer", int(r.Broker)).Msg("failed to notify a broker of a topic change; it will sync later")
		}
	}
}

func (s *syncer) handleLearn(ctx context.Context, list []*entry) (none call.None, _ error) {
	for _, e := range list {
		if err := e.check(); err != nil {
			return none, err
		}
	}
	if !s.view.loaded.Load() {
		return none, errNotLoaded
	}
	return none, s.view.learn(ctx, list)
}

// prepareLed prepares the partitions that this broker leads. The next change retries a failure.
func (s *syncer) prepareLed(ctx context.Context) {
	s.replayLed(ctx)
	s.dropper.dropPending()
}

func (s *syncer) replayLed(ctx context.Context) {
	s.eachPartition(ctx, true, "topic metadata partition is not writable yet", func(p *partition) error { return s.view.prepare(ctx, p) })
}

// replayFollowed replays the partitions that are led elsewhere, so that a new leader has little to do.
func (s *syncer) replayFollowed(ctx context.Context) {
	s.eachPartition(ctx, false, "topic metadata partition is not fully applied", func(p *partition) error { return s.view.replay(ctx, p, false) })
}

// eachPartition locks and visits the partitions that this broker leads, or those that it does not.
func (s *syncer) eachPartition(ctx context.Context, led bool, failure string, visit func(*partition) error) {
	if !s.view.loaded.Load() {
		return
	}
	for _, p := range s.view.partitions {
		if _, err := s.cfg.Leadership.Lead(p.token()); (err == nil) != led || p.lock(ctx) != nil {
			continue
		}
		err := visit(p)
		p.unlock()
		if err != nil {
			s.cfg.Logger.WithLevel(s.retries.Fail()).Err(err).Int32("partition", int32(p.id)).Msg(failure)
		}
	}
}

// compareAll compares each partition that is led elsewhere with its leader, or else with any peer.
func (s *syncer) compareAll(ctx context.Context) {
	if !s.view.loaded.Load() {
		return
	}
	live := s.cfg.Peers.Live()
	if len(live) == 0 {
		return
	}
	byPeer := map[topology.Ordinal][]*partition{}
	for _, p := range s.view.partitions {
		if _, err := s.cfg.Leadership.Lead(p.token()); err == nil {
			continue
		}
		peer, err := s.cfg.Leadership.Leader(p.token())
		if err != nil || !slices.Contains(live, peer) {
			peer = live[rand.IntN(len(live))]
		}
		byPeer[peer] = append(byPeer[peer], p)
	}
	for peer, list := range byPeer {
		if err := s.compareWith(ctx, peer, list); err != nil && ctx.Err() == nil {
			s.cfg.Logger.WithLevel(s.retries.Fail()).Err(err).Int("peer", int(peer)).Msg("failed to compare topic metadata")
		}
	}
	s.dropper.wake.notify()
}

// compareWith merges all entries that peer has for the given partitions.
func (s *syncer) compareWith(ctx context.Context, peer topology.Ordinal, list []*partition) error {
	ask := make(map[topology.Partition]digest, len(list))
	var confirming []*partition
	for _, p := range list {
		d, err := p.digest(ctx)
		if err != nil {
			return err
		}
		if leader, err := s.cfg.Leadership.Leader(p.token()); err == nil && leader == peer && !p.caughtUp.Load() {
			d.Led, confirming = true, append(confirming, p)
		}
		ask[p.id] = d
	}
	all := map[topology.Partition]bool{}
	for len(ask) > 0 {
		response, err := s.sendDigests(ctx, peer, ask)
		if err != nil {
			return err
		}
		next := map[topology.Partition]digest{}
		for _, diff := range response {
			d, asked := ask[diff.Partition]
			if !asked {
				continue
			}
			last, err := s.mergeDifference(ctx, diff)
			if err != nil {
				return err
			}
			now, err := s.view.partitions[diff.Partition].digest(ctx)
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
				if err := s.view.adoptFloor(ctx, s.view.partitions[diff.Partition], diff.Floor); err != nil {
					return err
				}
			}
		}
		ask = next
	}
	for _, p := range confirming {
		p.caughtUp.Store(true)
	}
	return nil
}

func (s *syncer) sendDigests(ctx context.Context, peer topology.Ordinal, ask map[topology.Partition]digest) ([]difference, error) {
	list := make([]digest, 0, len(ask))
	for _, p := range s.view.partitions {
		if d, ok := ask[p.id]; ok {
			list = append(list, d)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.DigestInterval)
	defer cancel()
	return s.digestCall.At(ctx, peer, list)
}

// mergeDifference returns the highest Next of the entries, or -1.
func (s *syncer) mergeDifference(ctx context.Context, diff difference) (topology.Offset, error) {
	last := topology.Offset(-1)
	for _, raw := range diff.Entries {
		e, err := decodeEntry(raw)
		if err != nil {
			return last, err
		}
		if err := s.view.merge(ctx, e); err != nil {
			return last, err
		}
		last = max(last, e.Next)
	}
	return last, nil
}

func (s *syncer) handleDigest(ctx context.Context, list []digest) ([]difference, error) {
	if len(list) > len(s.view.partitions) {
		return nil, fmt.Errorf("%w topic digests: %d", topology.ErrInvalid, len(list))
	}
	if !s.view.loaded.Load() {
		return nil, errNotLoaded
	}
	diffs := []difference{}
	budget := maxResponseBytes
	for _, d := range list {
		if d.Partition < 0 || int(d.Partition) >= len(s.view.partitions) {
			return nil, fmt.Errorf("%w topic digest: partition %d", topology.ErrInvalid, d.Partition)
		}
		p := s.view.partitions[d.Partition]
		if err := p.lock(ctx); err != nil {
			return nil, err
		}
		var err error
		if d.Led {
			err = s.view.prepare(ctx, p)
		}
		if d.Hash != p.hash {
			diffs = append(diffs, s.differenceTo(p, d, &budget))
		}
		if p.unlock(); err != nil {
			return nil, err
		}
	}
	return diffs, nil
}

// differenceTo lists the entries that the sender of d may lack, and charges them to budget. A page
// never splits entries with the same Next, which are few. The caller holds p.
func (s *syncer) differenceTo(p *partition, d digest, budget *int) difference {
	diff := difference{Partition: d.Partition, Hash: p.hash, Entries: []json.RawMessage{}, Floor: p.floor}
	last := d.After
	for _, e := range s.index.entriesOf(p.id) {
		if e.Next <= d.After {
			continue
		}
		if e.Next != last && (*budget <= 0 || len(diff.Entries) >= maxResponseEntries) {
			diff.More = true
			break
		}
		b := mustMarshal(e)
		diff.Entries = append(diff.Entries, b)
		*budget -= len(b)
		last = e.Next
	}
	return diff
}
