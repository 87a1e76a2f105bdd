package consuming

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/topology"
)

// The calls between brokers about positions. Bodies are JSON.
const (
	callPositions   = "consumers/positions"    // name of a group, or "" for all → []positionInfo on what is led there
	callSeek        = "consumers/seek"         // seekCall → []topology.PositionChange
	callPreviewSeek = "consumers/preview-seek" // callSeek for a dry run, which an older broker would execute
	callDeleteGroup = "consumers/delete"       // name of a group → nothing; topology.ErrUnknownGroup where it has no positions
	callRedeliver   = "consumers/redeliver"    // redeliverCall → nothing

	callSettings      = "consumers/settings"       // settingsCall → topology.GroupSettingsChange, of a group whose settings lie here
	callKnownSettings = "consumers/known-settings" // []toldSettings → nothing; null → []toldSettings
)

// positionInfo is where a group stands on a partition, for display.
type positionInfo struct {
	Group     string             `json:"group"`
	Topic     uuid.UUID          `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
	Version   topology.Version   `json:"version"`
	Timestamp int64              `json:"timestamp"`
	Retries   int                `json:"retries,omitempty"`
	topology.DeadLetterStatus
}

// seekCall is a seek on partitions that the receiver leads.
type seekCall struct {
	Group      string               `json:"group"`
	Partitions []topology.Partition `json:"partitions"`
	Request    topology.SeekRequest `json:"request"`
	// Shifted holds the targets of a relative seek, resolved beforehand so that a retry is idempotent.
	Shifted map[topology.Partition]topology.Offset `json:"shifted,omitempty"`
}

// leads tells whether this broker leads a partition, and so knows the positions on it.
func (s *Service) leads(t topology.Topic, p topology.Partition) bool {
	_, err := s.cfg.Leadership.Lead(t.PartitionToken(p))
	return err == nil
}

// each calls all brokers that are up, and hands their answers to take, one at a time.
func (s *Service) each(ctx context.Context, send peerCall, v any, take func(peer topology.Ordinal, answer []byte, err error)) {
	body, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("consuming: %T is not JSON: %v", v, err)) // plain structs
	}
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	for _, peer := range s.cfg.Cluster.Peers.Live() {
		wg.Go(func() {
			answer, err := send(ctx, peer, body)
			mu.Lock()
			defer mu.Unlock()
			take(peer, answer, err)
		})
	}
	wg.Wait()
}

// storedElsewhere asks the other brokers for the positions on what they lead. Who does not answer is left out.
func (s *Service) storedElsewhere(client context.Context, name string) []offsets.GroupOffset {
	ctx, cancel := context.WithTimeout(client, s.cfg.TellTimeout)
	defer cancel()
	var list []offsets.GroupOffset
	s.each(ctx, s.call(callPositions), name, func(peer topology.Ordinal, answer []byte, err error) {
		var infos []positionInfo
		if err == nil {
			err = json.Unmarshal(answer, &infos)
		}
		if err != nil && client.Err() == nil { // else nobody waits for it any more
			s.log.Warn().Err(err).Int("peer", int(peer)).Msg("failed to fetch committed offsets from peer; group list is incomplete")
		}
		for _, i := range infos {
			t, ok := s.cfg.Topics.ByID(i.Topic)
			if !ok || i.Partition < 0 || int(i.Partition) >= t.Partitions || i.Offset < 0 || s.leads(t, i.Partition) {
				continue
			}
			list = append(list, offsets.GroupOffset{
				Group: i.Group, Topic: t, Partition: i.Partition, Entry: offsets.Entry{Offset: i.Offset, Version: i.Version, Timestamp: i.Timestamp},
				Retries: i.Retries, Letters: i.DeadLetterStatus,
			})
		}
	})
	// Two brokers may take themselves for the leader for a moment.
	offsets.Sort(list)
	return slices.CompactFunc(list, func(a, b offsets.GroupOffset) bool {
		return a.Group == b.Group && a.Topic.ID == b.Topic.ID && a.Partition == b.Partition
	})
}

func (s *Service) handlePositions(ctx context.Context, _ topology.Ordinal, name string) ([]byte, error) {
	list, err := s.positions.List(ctx, name, false)
	if err != nil {
		return nil, err
	}
	infos := make([]positionInfo, 0, len(list))
	for _, p := range list {
		infos = append(infos, positionInfo{
			Group: p.Group, Topic: p.Topic.ID, Partition: p.Partition, Offset: p.Offset, Version: p.Version, Timestamp: p.Timestamp,
			Retries: p.Retries, DeadLetterStatus: p.Letters,
		})
	}
	return json.Marshal(infos)
}

// seekAround runs a seek on each partition's leader, waiting up to HoldTimeout for elections. A seek
// that fails may have moved some partitions. Unless it is relative, it is safe to repeat.
func (s *Service) seekAround(ctx context.Context, group string, t topology.Topic, partitions []topology.Partition, r topology.SeekRequest) ([]topology.PositionChange, error) {
	if err := s.refuseLive(group, r.Force || r.DryRun); err != nil {
		return nil, err
	}
	call := seekCall{Group: group, Partitions: partitions, Request: r}
	if r.To == topology.SeekShift && !r.DryRun {
		preview := r
		preview.DryRun = true
		plan, err := s.seekAround(ctx, group, t, partitions, preview)
		if err != nil {
			return nil, err
		}
		call.Shifted = map[topology.Partition]topology.Offset{}
		for _, c := range plan {
			call.Shifted[c.Partition] = *cmp.Or(c.Requested, &c.To)
		}
	}
	changes := make([]topology.PositionChange, 0, len(partitions))
	err := s.hold(ctx, func() error {
		done, rest, err := s.seekEach(ctx, t, call)
		changes, call.Partitions = append(changes, done...), rest
		return err
	})
	if err != nil && len(changes) > 0 && !r.DryRun {
		err = fmt.Errorf("moved %d partitions, but partitions %v may not have moved: %w", len(changes), call.Partitions, err)
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(changes, func(a, b topology.PositionChange) int { return int(a.Partition) - int(b.Partition) })
	return changes, nil
}

// seekEach asks the leaders of partitions once, all at the same time. rest are those that are not moved for certain; then
// there is an error.
func (s *Service) seekEach(ctx context.Context, t topology.Topic, call seekCall) (done []topology.PositionChange, rest []topology.Partition, err error) {
	byLeader := map[topology.Ordinal][]topology.Partition{}
	for _, p := range call.Partitions {
		leader := s.cfg.Cluster.Self
		if !s.leads(t, p) {
			var unknown error
			if leader, unknown = s.cfg.Cluster.Leaders.Leader(t.PartitionToken(p)); unknown != nil {
				rest, err = append(rest, p), fmt.Errorf("seek on %s/%d: %w", t.Name, p, unknown)
				continue
			}
		}
		byLeader[leader] = append(byLeader[leader], p)
	}
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	for leader, list := range byLeader {
		wg.Go(func() {
			call := call
			call.Partitions = list
			part, failed := s.seekAt(ctx, leader, call, t)
			mu.Lock()
			defer mu.Unlock()
			if failed == nil {
				done = append(done, part...)
				return
			}
			rest = append(rest, list...)
			if err == nil || passes(err) {
				err = failed // rather what does not pass
			}
		})
	}
	wg.Wait()
	return done, rest, err
}

// hold calls fn until it succeeds or fails for good, for up to HoldTimeout.
func (s *Service) hold(ctx context.Context, fn func() error) error {
	for until := s.cfg.Now().Add(s.cfg.HoldTimeout); ; {
		err := fn()
		if err == nil || !passes(err) || !s.cfg.Now().Before(until) || !pause(ctx, holdPause) {
			return err
		}
	}
}

// holdPause is how long a seek waits before it asks again who leads a partition.
const holdPause = 50 * time.Millisecond

// passes tells whether a seek that failed with err may succeed soon. What it does is the same however often it is done, so
// an unknown outcome is a reason to try again too.
func passes(err error) bool {
	for _, final := range []error{topology.ErrInvalid, topology.ErrConflict, topology.ErrUnknownTopic, topology.ErrUnknownGroup} {
		if errors.Is(err, final) {
			return false
		}
	}
	return true
}

// refuseLive refuses what a group with members does not allow.
func (s *Service) refuseLive(group string, force bool) error {
	if n := s.liveMembers(group); n > 0 && !force {
		return errLive(group, n)
	}
	return nil
}

func (s *Service) seekAt(ctx context.Context, leader topology.Ordinal, c seekCall, t topology.Topic) ([]topology.PositionChange, error) {
	if leader == s.cfg.Cluster.Self {
		return s.seekHere(ctx, t, c)
	}
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	name := callSeek
	if c.Request.DryRun {
		name = callPreviewSeek
	}
	answer, err := s.cfg.Cluster.Peers.Call(ctx, leader, name, body)
	if err != nil && !passes(err) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("seek on %s at broker %d: %w", t.Name, leader, err)
	}
	var changes []topology.PositionChange
	if err := json.Unmarshal(answer, &changes); err != nil {
		return nil, fmt.Errorf("seek on %s at broker %d: %w: %w", t.Name, leader, topology.ErrOutcomeUnknown, err)
	}
	for i := range changes { // an older broker does not report clamping
		if c.Request.To == topology.SeekOffset && changes[i].To != *c.Request.Offset {
			changes[i].Requested = c.Request.Offset
		}
	}
	return changes, nil
}

func (s *Service) handleSeek(ctx context.Context, _ topology.Ordinal, c seekCall) ([]byte, error) {
	t, all, err := s.checkSeek(c.Group, &c.Request)
	if err != nil {
		return nil, err
	}
	for _, p := range c.Partitions {
		if !slices.Contains(all, p) {
			return nil, fmt.Errorf("%w partition: %d of topic %q", topology.ErrInvalid, p, t.Name)
		}
	}
	changes, err := s.seekHere(ctx, t, c)
	if err != nil {
		return nil, err
	}
	return json.Marshal(changes)
}

// deleteOnce is an attempt of DeleteGroup. found tells whether there was something to remove.
func (s *Service) deleteOnce(ctx context.Context, name string) (found bool, err error) {
	if err := s.allAnswer(); err != nil {
		return false, fmt.Errorf("delete group %q: %w", name, err)
	}
	err = s.deleteHere(ctx, name)
	found = err == nil
	if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		return false, err
	}
	err = nil
	s.each(ctx, s.call(callDeleteGroup), name, func(peer topology.Ordinal, _ []byte, failed error) {
		switch {
		case failed == nil:
			found = true
		case !errors.Is(failed, topology.ErrUnknownGroup):
			err = fmt.Errorf("delete group %q at broker %d: %w", name, peer, failed)
		}
	})
	return found, err
}

// allAnswer is an error unless each partition is led by this broker or one that is up: the positions on others would stay.
func (s *Service) allAnswer() error {
	live := s.cfg.Cluster.Peers.Live()
	for _, t := range s.cfg.Topics.List() {
		for p := range topology.Partition(t.Partitions) {
			leader, err := s.cfg.Cluster.Leaders.Leader(t.PartitionToken(p))
			if err == nil && leader != s.cfg.Cluster.Self && !slices.Contains(live, leader) {
				err = fmt.Errorf("leader (broker %d) is down: %w", leader, topology.ErrUnavailable)
			}
			if err != nil {
				return fmt.Errorf("committed offsets for %s/%d: %w", t.Name, p, err)
			}
		}
	}
	return nil
}

func (s *Service) handleDeleteGroup(ctx context.Context, _ topology.Ordinal, name string) ([]byte, error) {
	if err := topology.CheckName("group", name); err != nil {
		return nil, err
	}
	return nil, s.deleteHere(ctx, name)
}
