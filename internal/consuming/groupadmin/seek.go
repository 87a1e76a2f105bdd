package groupadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Seek moves a group's committed offsets on a topic, discards its pending retries there, and
// returns once that is durable. A seek to a past time drops nothing: see replay. A dry run only
// reports the changes, and is allowed while members are live.
//
// Errors: topology.ErrInvalid, topology.ErrUnknownTopic, topology.ErrConflict for an unforced seek
// with live members, and those of the Appender.
func (ad *Admin) Seek(ctx context.Context, group string, r topology.SeekRequest) ([]topology.PositionChange, error) {
	if err := topology.CheckName("group", group); err != nil {
		return nil, err
	}
	t, partitions, err := ad.checkSeek(ctx, group, &r)
	if err != nil {
		return nil, err
	}
	if n := ad.cfg.Members.LiveMembers(group); n > 0 && !r.Force && !r.DryRun {
		return nil, liveMembersError(group, n)
	}
	if len(t.Boundaries()) > 0 && !r.DryRun {
		hold := keyorder.Hold{Group: group, Topic: t.ID, Seek: uuid.New()}
		defer ad.releaseOrder(ctx, t, hold)
		held := ad.holdOrder.Gather(ctx, call.PartitionsOf(t), hold, ad.cfg.Cluster.RetryTimeout)
		if err := held.Err(); err != nil {
			return nil, fmt.Errorf("seek on %s, which keeps key order: %w", t.Name, err)
		}
	}
	c := seekCall{Group: group, Partitions: partitions, Request: r, Principal: core.CallerFrom(ctx).Principal}
	if r.IsReplay(ad.cfg.Now()) {
		return ad.replay(ctx, t, c)
	}
	changes, err := ad.seekAtLeaders(ctx, t, c)
	fillOmittedOffsets(r, changes)
	return changes, err
}

// fillOmittedOffsets reports a partition without a stored offset as Group does, and returns true, unless
// the group is new to the topic.
func fillOmittedOffsets(r topology.SeekRequest, changes []topology.PositionChange) (hasOffsets bool) {
	hasOffsets = needsOffsets(r) || slices.ContainsFunc(changes, func(c topology.PositionChange) bool { return c.From != nil })
	for i := range changes {
		if hasOffsets && changes[i].From == nil {
			changes[i].From = new(topology.Offset(0))
		}
	}
	return hasOffsets
}

// replay is a seek to a past time. It leaves the partitions alone that are behind that time, and keeps the
// retries of the records before it. A group that is new to the topic starts at the time.
//
// The plan is made here, because a leader cannot tell a new group from one whose offsets it omits.
func (ad *Admin) replay(ctx context.Context, t topology.Topic, c seekCall) ([]topology.PositionChange, error) {
	plan, err := ad.preview(ctx, t, c)
	if err != nil {
		return nil, err
	}
	hasOffsets := fillOmittedOffsets(c.Request, plan)
	moves := topology.HoldBack(plan)
	if c.Request.DryRun {
		return plan, nil
	}
	if !hasOffsets {
		return ad.seekAtLeaders(ctx, t, c)
	}

	// The leaders get offsets. If they looked up the time again, they could find a later one.
	c.Request = topology.SeekRequest{Topic: t.Name, To: topology.SeekShift, Shift: new(int64(0)), Force: c.Request.Force}
	c.Replay = true
	c.Partitions = nil
	c.Shifted = map[topology.Partition]topology.Offset{}
	for _, move := range moves {
		c.Partitions = append(c.Partitions, move.Partition)
		c.Shifted[move.Partition] = move.To
	}
	if _, err := ad.seekAtLeaders(ctx, t, c); err != nil {
		return nil, err
	}
	return plan, nil
}

// preview returns the changes that c would make now.
func (ad *Admin) preview(ctx context.Context, t topology.Topic, c seekCall) ([]topology.PositionChange, error) {
	c.Request.DryRun = true
	return ad.seekAtLeaders(ctx, t, c)
}

// needsOffsets reports whether r is invalid for a group that has not consumed the topic.
func needsOffsets(r topology.SeekRequest) bool {
	return r.Partition != nil || r.To == topology.SeekShift
}

// releaseOrder ends the hold of a seek. At a leader that misses the call, the hold expires.
func (ad *Admin) releaseOrder(ctx context.Context, t topology.Topic, hold keyorder.Hold) {
	hold.Release = true
	ad.holdOrder.Gather(context.WithoutCancel(ctx), call.PartitionsOf(t), hold, 0)
}

// seekCall is a seek on partitions that the receiver leads.
type seekCall struct {
	Group      string               `json:"group"`
	Partitions []topology.Partition `json:"partitions"`
	Request    topology.SeekRequest `json:"request"`
	// Shifted holds the targets that were resolved beforehand, so that the retry of a relative seek or a
	// replay is idempotent.
	Shifted map[topology.Partition]topology.Offset `json:"shifted,omitempty"`
	// Replay keeps the pending retries below the targets.
	Replay bool `json:"replay,omitempty"`
	// From replaces the stored offsets in PlanSeek.
	From map[topology.Partition]topology.Offset `json:"from,omitempty"`
	// Principal is charged for new offsets.
	Principal string `json:"principal,omitempty"`
}

// checkSeek validates and normalizes r, and returns the partitions that it applies to.
func (ad *Admin) checkSeek(ctx context.Context, group string, r *topology.SeekRequest) (topology.Topic, []topology.Partition, error) {
	if err := topology.CheckKafkaGroupID(group); err != nil {
		return topology.Topic{}, nil, err
	}
	if err := topology.CheckTopicName(r.Topic, false); err != nil {
		return topology.Topic{}, nil, err
	}
	if err := normalizeSeek(r); err != nil {
		return topology.Topic{}, nil, fmt.Errorf("%w seek: %w", topology.ErrInvalid, err)
	}
	t, err := ad.cfg.Cluster.FindTopic(ctx, r.Topic)
	if err != nil {
		return t, nil, fmt.Errorf("seek: %w", err)
	}
	if r.Partition == nil {
		all := make([]topology.Partition, t.Partitions)
		for p := range all {
			all[p] = topology.Partition(p)
		}
		return t, all, nil
	}
	t, err = ad.cfg.Cluster.Topics.FindPartition(ctx, t, *r.Partition)
	return t, []topology.Partition{*r.Partition}, err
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
	case r.To != topology.SeekTime && r.Clock != "":
		return errors.New(`"clock" requires "to":"time"`)
	case r.To == topology.SeekTime:
		if r.Clock, err = units.ParseEnum(cmp.Or(r.Clock, topology.ClockAppend), topology.ClockAppend, topology.ClockRecord); err != nil {
			return fmt.Errorf(`"clock": %w`, err)
		}
		when, err := units.ParseTime(r.Time, time.UTC)
		if err != nil {
			return err
		}
		r.Time = strconv.FormatInt(when.UnixMilli(), 10)
	}
	return nil
}

// seekAtLeaders runs a seek on each partition's leader, waiting up to RetryTimeout for elections. A seek
// that fails may have moved some partitions. Unless it is relative, it is safe to repeat.
func (ad *Admin) seekAtLeaders(ctx context.Context, t topology.Topic, c seekCall) ([]topology.PositionChange, error) {
	r := c.Request
	if r.To == topology.SeekShift && !r.DryRun && c.Shifted == nil {
		plan, err := ad.preview(ctx, t, c)
		if err != nil {
			return nil, err
		}
		c.Shifted = map[topology.Partition]topology.Offset{}
		for _, change := range plan {
			c.Shifted[change.Partition] = *cmp.Or(change.Requested, &change.To)
		}
	}
	kind := call.Idempotent
	if r.DryRun {
		kind = call.Read
	}
	changes := make([]topology.PositionChange, 0, len(c.Partitions))
	err := call.Retry(ctx, kind, ad.cfg.Cluster.RetryTimeout, func(bool) error {
		done, rest, err := ad.seekOnce(ctx, t, c)
		changes, c.Partitions = append(changes, done...), rest
		return err
	})
	if err != nil && len(changes) > 0 && !r.DryRun {
		err = fmt.Errorf("moved %d partitions, but partitions %v may not have moved: %w", len(changes), c.Partitions, clusterview.PartlyDone(err))
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(changes, func(a, b topology.PositionChange) int { return int(a.Partition) - int(b.Partition) })
	return changes, nil
}

// seekOnce calls the partitions' leaders concurrently. rest lists the partitions that may not have
// moved; if there are any, err is set.
func (ad *Admin) seekOnce(ctx context.Context, t topology.Topic, c seekCall) (done []topology.PositionChange, rest []topology.Partition, err error) {
	byLeader := map[topology.Ordinal][]topology.Partition{}
	for _, p := range c.Partitions {
		leader := ad.cfg.Cluster.Self
		if !ad.cfg.Cluster.Leads(t, p) {
			var unknown error
			if leader, unknown = ad.cfg.Cluster.Leaders.Leader(t.PartitionToken(p)); unknown != nil {
				rest, err = append(rest, p), fmt.Errorf("seek on %s/%d: %w", t.Name, p, unknown)
				continue
			}
		}
		byLeader[leader] = append(byLeader[leader], p)
	}
	results := call.EachOf(byLeader, func(leader topology.Ordinal, list []topology.Partition) ([]topology.PositionChange, error) {
		part := c
		part.Partitions = list
		return ad.seekAt(ctx, leader, part, t)
	})
	failures := results[:0] // without successes, so that Retry sees which failures are in doubt
	for _, r := range results {
		if done = append(done, r.Value...); r.Err != nil {
			rest, failures = append(rest, byLeader[r.Broker]...), append(failures, r)
		}
	}
	return done, rest, cmp.Or(clusterview.Outcome(failures), err)
}

func (ad *Admin) seekAt(ctx context.Context, leader topology.Ordinal, c seekCall, t topology.Topic) ([]topology.PositionChange, error) {
	if leader == ad.cfg.Cluster.Self {
		return ad.seekLocal(ctx, t, c)
	}
	seek := ad.seek
	if c.Request.DryRun {
		seek = ad.previewSeek
	}
	changes, err := seek.At(ctx, leader, c)
	if call.Retryable(err) {
		err = fmt.Errorf("seek on %s at broker %d: %w", t.Name, leader, err)
	}
	return changes, err
}

func (ad *Admin) handleSeek(ctx context.Context, c seekCall) ([]topology.PositionChange, error) {
	t, all, err := ad.checkSeek(ctx, c.Group, &c.Request)
	if err != nil {
		return nil, err
	}
	for _, p := range c.Partitions {
		if !slices.Contains(all, p) {
			return nil, fmt.Errorf("%w partition: %d of topic %q", topology.ErrInvalid, p, t.Name)
		}
	}
	return ad.seekLocal(ctx, t, c)
}

// seekLocal is Seek on partitions that this broker leads.
func (ad *Admin) seekLocal(ctx context.Context, t topology.Topic, seek seekCall) ([]topology.PositionChange, error) {
	group, partitions, r := seek.Group, seek.Partitions, seek.Request
	received := time.Now()
	infoOf := ad.cfg.Cluster.ConfirmedInfo
	if r.To == topology.SeekLatest || r.To == topology.SeekTime {
		infoOf = ad.stableInfo // the group must not miss part of an open transaction
	}
	bounds := make(map[topology.Partition]data.LogInfo, len(partitions))
	for _, p := range partitions {
		info, err := infoOf(ctx, &t, p, received)
		if err != nil {
			return nil, fmt.Errorf("seek on %s/%d: %w", t.Name, p, err)
		}
		bounds[p] = info
	}
	tp := ad.cfg.Store.Topic(t)
	led, err := ad.cfg.Store.LoadTopic(tp)
	if err != nil {
		return nil, err
	}
	for _, p := range partitions { // offsets that are not loaded yet must not count as absent
		if _, isLed := slices.BinarySearch(led, p); !isLed {
			return nil, fmt.Errorf("seek on %s/%d: %w", t.Name, p, topology.ErrNotLeader)
		}
	}
	hasOffsets := len(seek.From) > 0 || slices.ContainsFunc(led, func(p topology.Partition) bool {
		_, ok := ad.cfg.Store.Get(tp, p, group)
		return ok
	})
	if needsOffsets(r) && !hasOffsets {
		consumed, err := ad.HasConsumed(ctx, group, t)
		if err != nil {
			return nil, fmt.Errorf("seek: %w", err)
		}
		if !consumed {
			return nil, fmt.Errorf("%w seek: group %q has no committed offsets on topic %q; seek all partitions to an absolute target first", topology.ErrInvalid, group, t.Name)
		}
	}
	changes := make([]topology.PositionChange, 0, len(partitions))
	for _, p := range partitions {
		info := bounds[p]
		from, stored := ad.cfg.Store.Get(tp, p, group)
		if seek.From != nil {
			from.Offset, stored = seek.From[p]
		}
		if len(r.Previewed) > 0 { // running consumers may have passed the previewed target
			info.HighWatermark = min(info.HighWatermark, max(r.Previewed[p], from.Offset, info.Start))
		}
		to, err := ad.seekTarget(ctx, &t, p, info, from.Offset, &seek)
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
	if err := ad.cfg.State.Ledger.AddTopic(seek.Principal, group, tp, t.Partitions); err != nil {
		return nil, err
	}
	if err := ad.moveAll(ctx, &seek, &t, changes); err != nil {
		return nil, err
	}
	return changes, nil
}

// stableInfo is like ConfirmedInfo, but ends the log where an open transaction holds back its readers.
func (ad *Admin) stableInfo(ctx context.Context, t *topology.Topic, p topology.Partition, since time.Time) (data.LogInfo, error) {
	info, err := ad.cfg.Cluster.ConfirmedInfo(ctx, t, p, since)
	if err != nil {
		return info, err
	}
	bounds, err := ad.cfg.Reads.Reader.Bounds(ctx, t.Log(p), info)
	info.HighWatermark = bounds.Stable
	return info, err
}

// seekTarget returns the offset that c asks for on a partition, which may lie outside it. from is the
// group's committed offset.
func (ad *Admin) seekTarget(ctx context.Context, t *topology.Topic, p topology.Partition, info data.LogInfo, from topology.Offset, c *seekCall) (topology.Offset, error) {
	if target, ok := c.Shifted[p]; ok {
		return target, nil
	}
	switch r := &c.Request; r.To {
	case topology.SeekLatest:
		return info.HighWatermark, nil
	case topology.SeekOffset:
		if r.Partition != nil && (*r.Offset < info.Start || *r.Offset > info.HighWatermark) {
			return 0, fmt.Errorf("%w offset %d: must be between %d and %d", topology.ErrInvalid, *r.Offset, info.Start, info.HighWatermark)
		}
		return *r.Offset, nil
	case topology.SeekShift:
		return t.MarginsOf(p).Shift(max(from, info.Start), *r.Shift), nil
	case topology.SeekTime:
		when, err := units.ParseTime(r.Time, time.UTC)
		if err != nil || info.HighWatermark == 0 {
			return 0, err
		}
		if r.Clock == topology.ClockRecord {
			return ad.cfg.Reads.OffsetForRecordTime(ctx, t, p, data.OffsetRange{From: info.Start, To: info.HighWatermark}, when)
		}
		at, err := ad.cfg.Cluster.Logs.OffsetForTime(t.Log(p), when)
		return min(max(at, info.Start), info.HighWatermark), err
	}
	return info.Start, nil
}

// moveAll durably applies changes and fills in their previous offsets. Joins are blocked meanwhile,
// because a member that read the old offset would commit over the new one.
func (ad *Admin) moveAll(ctx context.Context, seek *seekCall, t *topology.Topic, changes []topology.PositionChange) error {
	group := seek.Group
	tp := ad.cfg.Store.Topic(*t)
	logs := make([]*offsets.Log, 0, len(changes))
	live := ad.cfg.Members.Seek(group, t, changes, seek.Request.Force, func() {
		now := ad.cfg.Now().UnixMilli()
		for i := range changes {
			c := &changes[i]
			if before, ok := ad.cfg.Store.Get(tp, c.Partition, group); ok {
				c.From = &before.Offset
			}
			entry := offsets.Entry{Offset: c.To, Timestamp: now, Reason: offsets.BySeek}
			logs = append(logs, ad.cfg.Store.Set(tp, c.Partition, group, offsets.Change{Entry: entry, Replay: seek.Replay}))
		}
	})
	if live > 0 {
		return liveMembersError(group, live)
	}
	return ad.cfg.Store.Flush(ctx, logs)
}

// liveMembersError rejects a seek because a live member could overwrite the new offsets.
func liveMembersError(group string, members int) error {
	return fmt.Errorf(`%w: group %q has live members (%d); stop them or set "force": true`, topology.ErrConflict, group, members)
}

// PlanSeek resolves the targets of a seek for a group whose committed offsets are stored elsewhere, such
// as a Kafka group. from holds those offsets. It holds back no partition.
func (ad *Admin) PlanSeek(ctx context.Context, group string, r topology.SeekRequest, from map[topology.Partition]topology.Offset) ([]topology.PositionChange, error) {
	t, partitions, err := ad.checkSeek(ctx, group, &r)
	if err != nil {
		return nil, err
	}
	return ad.preview(ctx, t, seekCall{Group: group, Partitions: partitions, Request: r, From: from})
}
