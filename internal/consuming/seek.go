package consuming

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/units"
)

// Seek moves a group's committed offsets on a topic, discards its pending retries there, and returns
// once that is durable. A dry run only reports the changes, and is allowed while members are live.
//
// Errors: topology.ErrInvalid, topology.ErrUnknownTopic, topology.ErrConflict while the group has live members and the
// request does not force it, and those of the Appender.
func (s *Service) Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	t, partitions, err := s.checkSeek(group, &r)
	if err != nil {
		return nil, err
	}
	return s.seekAround(ctx, group, t, partitions, r)
}

// seekHere is Seek on partitions that this broker leads.
func (s *Service) seekHere(ctx context.Context, t topology.Topic, call seekCall) ([]topology.PositionChange, error) {
	group, partitions, r := call.Group, call.Partitions, call.Request
	tp := s.positions.Topic(t)
	list, err := s.positions.LoadTopic(tp)
	if err != nil {
		return nil, err
	}
	led := make(map[topology.Partition]bool, len(list))
	for _, p := range list {
		led[p] = true
	}
	if (r.Partition != nil || r.To == topology.SeekShift) && !slices.ContainsFunc(list, func(p topology.Partition) bool {
		_, ok := s.positions.Get(tp, p, group)
		return ok
	}) {
		return nil, fmt.Errorf("%w seek: group %q has no committed offsets on topic %q; seek all partitions to an absolute target first", topology.ErrInvalid, group, t.Name)
	}
	changes := make([]topology.PositionChange, 0, len(partitions))
	for _, p := range partitions {
		if !led[p] {
			return nil, fmt.Errorf("seek on %s/%d: %w", t.Name, p, topology.ErrNotLeader)
		}
		info := s.cfg.Logs.Info(t.Log(p))
		from, stored := s.positions.Get(tp, p, group)
		to, err := s.seekTarget(t.Log(p), info, from.Offset, &call)
		if err != nil {
			return nil, fmt.Errorf("seek on %s/%d: %w", t.Name, p, err)
		}
		c := topology.PositionChange{Topic: t.Name, Partition: p, To: min(max(to, info.Start), info.HighWatermark)}
		if stored {
			c.From = &from.Offset
		}
		if c.To != to {
			c.Requested = &to
		}
		changes = append(changes, c)
	}
	if r.DryRun {
		return changes, nil
	}
	if err := s.moveAll(ctx, group, tp, changes, r.Force); err != nil {
		return nil, err
	}
	return changes, nil
}

// normalizeSeek validates the target of r and rewrites it in the spelling that all brokers accept.
func normalizeSeek(r *topology.SeekRequest) (err error) {
	r.To, err = units.ParseEnum(r.To, topology.SeekEarliest, topology.SeekLatest, topology.SeekOffset, topology.SeekShift, topology.SeekTime)
	switch {
	case err != nil:
		return fmt.Errorf(`"to": %w`, err)
	case r.To == topology.SeekOffset && (r.Offset == nil || *r.Offset < 0):
		return errors.New(`"offset" must be 0 or greater; use {"to":"shift","shift":-5} for a relative seek`)
	case (r.To == topology.SeekShift) != (r.Shift != nil):
		return errors.New(`"to":"shift" and "shift" must be used together`)
	case r.To == topology.SeekTime:
		when, err := units.ParseTime(r.Time, time.UTC)
		if err != nil {
			return err
		}
		r.Time = strconv.FormatInt(when.UnixMilli(), 10)
	}
	return nil
}

// checkSeek validates and normalizes r, and returns the partitions that it applies to.
func (s *Service) checkSeek(group string, r *topology.SeekRequest) (topology.Topic, []topology.Partition, error) {
	if err := topology.CheckName("group", group); err != nil {
		return topology.Topic{}, nil, err
	}
	if err := topology.CheckTopicName(r.Topic, false); err != nil {
		return topology.Topic{}, nil, err
	}
	if err := normalizeSeek(r); err != nil {
		return topology.Topic{}, nil, fmt.Errorf("%w seek: %w", topology.ErrInvalid, err)
	}
	t, ok := s.cfg.Topics.Lookup(r.Topic)
	if !ok {
		return t, nil, fmt.Errorf("seek: %w: %q", topology.ErrUnknownTopic, r.Topic)
	}
	if r.Partition == nil {
		all := make([]topology.Partition, t.Partitions)
		for p := range all {
			all[p] = topology.Partition(p)
		}
		return t, all, nil
	}
	return t, []topology.Partition{*r.Partition}, checkPartitions(&t, *r.Partition)
}

// seekTarget returns the offset that c asks for on log, which may lie outside it. from is the
// group's committed offset.
func (s *Service) seekTarget(log topology.LogID, info data.LogInfo, from topology.Offset, c *seekCall) (topology.Offset, error) {
	switch r := &c.Request; r.To {
	case topology.SeekLatest:
		return info.HighWatermark, nil
	case topology.SeekOffset:
		if r.Partition != nil && (*r.Offset < info.Start || *r.Offset > info.HighWatermark) {
			return 0, fmt.Errorf("%w offset %d: must be between %d and %d", topology.ErrInvalid, *r.Offset, info.Start, info.HighWatermark)
		}
		return *r.Offset, nil
	case topology.SeekShift:
		if target, ok := c.Shifted[log.Partition]; ok {
			return target, nil
		}
		from = max(from, info.Start)
		return from + min(topology.Offset(*r.Shift), math.MaxInt64-from), nil
	case topology.SeekTime:
		when, err := units.ParseTime(r.Time, time.UTC)
		if err != nil || info.HighWatermark == 0 {
			return 0, err
		}
		at, err := s.cfg.Logs.OffsetForTime(log, when)
		return min(max(at, info.Start), info.HighWatermark), err
	}
	return info.Start, nil
}

// moveAll carries out changes, and fills in where the group stood.
func (s *Service) moveAll(ctx context.Context, name string, tp *offsets.Topic, changes []topology.PositionChange, force bool) error {
	logs, err := s.moveInMemory(name, tp, changes, force)
	if err != nil {
		return err
	}
	return s.positions.Flush(ctx, logs)
}

// moveInMemory is the part of moveAll that no member may come in between: one that read the old position before would
// commit over the new one.
func (s *Service) moveInMemory(name string, tp *offsets.Topic, changes []topology.PositionChange, force bool) ([]*offsets.Log, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if g := s.groups[name]; g != nil {
		return s.moveLive(g, tp, changes, force)
	}
	return s.moveEach(name, tp, changes, nil), nil
}

// moveLive is moveAll for a group with members: they read on where the seek goes.
func (s *Service) moveLive(g *group, tp *offsets.Topic, changes []topology.PositionChange, force bool) ([]*offsets.Log, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n := g.live(); n > 0 && !force {
		return nil, errLive(g.name, n)
	}
	sub := g.subs[tp.Topic.Name]
	if sub != nil && (!sub.bound || sub.topic.ID != tp.Topic.ID) {
		sub = nil
	}
	logs := s.moveEach(g.name, tp, changes, sub)
	g.wakeAll()
	return logs, nil
}

// errLive refuses to move positions under members: one that has read from the old position would commit over the new one.
func errLive(group string, members int) error {
	return fmt.Errorf(`%w: group %q has live members (%d); stop them or set "force": true`, topology.ErrConflict, group, members)
}

func (s *Service) moveEach(name string, tp *offsets.Topic, changes []topology.PositionChange, sub *subscription) []*offsets.Log {
	now := s.cfg.Now().UnixMilli()
	logs := make([]*offsets.Log, 0, len(changes))
	for i := range changes {
		c := &changes[i]
		if before, ok := s.positions.Get(tp, c.Partition, name); ok {
			c.From = &before.Offset
		}
		logs = append(logs, s.positions.Set(tp, c.Partition, name, offsets.Change{Entry: offsets.Entry{Offset: c.To, Timestamp: now, Reason: offsets.BySeek}}))
		if sub != nil {
			sub.seek(c.Partition, c.To)
		}
	}
	return logs
}

// seek makes the group read p from offset to on. The caller holds group.mu.
func (sub *subscription) seek(p topology.Partition, to topology.Offset) {
	if c := sub.cursors[p]; c != nil {
		sub.rewind(p, c)
		c.next = to
		sub.commitTo(p, c, to)
	}
	sub.feed.set(p)
}
