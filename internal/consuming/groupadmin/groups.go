package groupadmin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// groupView collects the data for Admin.Group.
type groupView struct {
	at         map[topology.LogID]offsets.GroupOffset
	topics     map[string]topology.Topic
	hasOffsets map[string]bool // by topic; its partitions without an offset are at the log start
	owners     map[topology.LogID]string
	ends       logBounds
}

func (v *groupView) partitions() []topology.GroupPartition {
	list := []topology.GroupPartition{}
	for _, name := range slices.Sorted(maps.Keys(v.topics)) {
		t := v.topics[name]
		for p := range topology.Partition(t.Partitions) {
			log := t.Log(p)
			info, _ := v.ends.of(&t, p) // Group has checked that all are known
			view := topology.GroupPartition{
				Topic: name, Partition: p, Token: t.PartitionToken(p), Start: info.Start, End: info.Visible, Owner: v.owners[log],
				Retries: v.at[log].Retries, DeadLetterStatus: v.at[log].Letters,
			}
			pos, stored := v.at[log]
			if stored || v.hasOffsets[name] {
				view.Committed = &pos.Offset
				view.End, view.Lag = info.EndFor(pos.Offset), info.Lag(pos.Offset, t.MarginsOf(p))
			}
			if view.Lag > 0 {
				view.WaitsFor = v.waits(&t, p, max(pos.Offset, info.Start))
			}
			if stored {
				updated := time.UnixMilli(pos.Timestamp).UTC()
				view.Updated = &updated
			}
			list = append(list, view)
		}
	}
	return list
}

// waits returns the unfinished records that precede those of p at an offset (T9).
func (v *groupView) waits(t *topology.Topic, p topology.Partition, at topology.Offset) topology.Waits {
	return t.WaitsAt(p, at).Unfinished(func(records topology.PartitionEnd) bool {
		info, _ := v.ends.of(t, records.Partition)
		next := max(v.at[t.Log(records.Partition)].Offset, info.Start)
		onlyMarkersRemain := next >= info.Visible && info.Stable >= records.End
		return next >= records.End || onlyMarkersRemain
	})
}

// Group describes a group's members and its progress on every topic that it subscribes to or has
// offsets for. It does not wait for an election. If the missing ranges hold no partition of those
// topics, the description is Incomplete.
//
// Errors: topology.ErrUnknownGroup if it has neither members nor offsets, core.ErrGroupUnconfirmed,
// and topology.ErrUnavailable if one of its partitions cannot be read.
func (ad *Admin) Group(ctx context.Context, name string) (none topology.GroupDetail, _ error) {
	gathered := ad.listOffsets.Gather(ctx, call.All, name, 0)
	stored := ad.offsetsOf(gathered)
	live, hasMembers := ad.cfg.Members.Describe(name)
	if !hasMembers && len(stored) == 0 {
		return none, notFound(name, gathered.Err())
	}

	v := groupView{
		at: map[topology.LogID]offsets.GroupOffset{}, topics: map[string]topology.Topic{}, hasOffsets: map[string]bool{},
		owners: live.Owners,
	}
	for _, p := range stored {
		v.at[p.Topic.Log(p.Partition)] = p
		v.topics[p.Topic.Name] = *p.Topic
		v.hasOffsets[p.Topic.Name] = true
	}
	for _, t := range live.Topics {
		if current, exists := ad.cfg.Cluster.Topics.ByID(t.ID); exists {
			t.KeyOrder = current.KeyOrder // boundaries go without notice to the subscription
		}
		v.topics[t.Name] = t
	}
	topics := slices.Collect(maps.Values(v.topics))
	if holdPartOfAny(gathered.Missing, topics) {
		return none, fmt.Errorf("committed offsets of group %q: %w", name, gathered.Err())
	}
	v.ends = ad.logBounds(ctx, topics, 0)
	if v.ends.err != nil {
		return none, fmt.Errorf("lag of group %q: %w", name, v.ends.err)
	}
	return topology.GroupDetail{
		Name: name, Epoch: live.Epoch, Members: append([]topology.GroupMember{}, live.Members...),
		Partitions: v.partitions(),
		Incomplete: ad.mayHoldOffsets(gathered.Missing),
	}, nil
}

// notFound returns the error for a group of which no trace was found. unread is that of the Gather.
func notFound(name string, unread error) error {
	if unread != nil {
		return fmt.Errorf("%w (%v)", core.ErrGroupUnconfirmed, unread)
	}
	return fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
}

// mayHoldOffsets reports whether the ranges contain a partition of any topic.
func (ad *Admin) mayHoldOffsets(ranges call.Ranges) bool {
	return len(ranges) > 0 && holdPartOfAny(ranges, ad.cfg.Cluster.Topics.List())
}

func holdPartOfAny(ranges call.Ranges, topics []topology.Topic) bool {
	return slices.ContainsFunc(ranges, call.PartitionsOf(topics...))
}

// HasGroup reports whether a group has members, or offsets in a range that can be read now. It serves
// checks of names, which must not depend on every range. False is no proof of absence.
func (ad *Admin) HasGroup(ctx context.Context, name string) bool {
	_, hasMembers := ad.cfg.Members.Describe(name)
	return hasMembers || len(ad.offsetsOf(ad.listOffsets.Gather(ctx, call.All, name, 0))) > 0
}

// HasConsumed reports whether a group has an offset on any partition of t. It asks all of their leaders,
// because none may be stored on the partitions of this broker. Errors: topology.ErrUnavailable.
func (ad *Admin) HasConsumed(ctx context.Context, group string, t topology.Topic) (bool, error) {
	gathered := ad.listOffsets.Gather(ctx, call.PartitionsOf(t), group, 0)
	isOnTopic := func(o offsets.GroupOffset) bool { return o.Topic.ID == t.ID }
	if slices.ContainsFunc(ad.offsetsOf(gathered), isOnTopic) {
		return true, nil
	}
	return false, gathered.Err()
}

// GroupSettings returns a group's effective settings from the broker that owns them, or the cached
// settings if that broker is unavailable.
//
// Errors: topology.ErrInvalid, topology.ErrUnavailable.
func (ad *Admin) GroupSettings(ctx context.Context, group string) (topology.GroupSettings, error) {
	if err := topology.CheckName("group", group); err != nil {
		return topology.GroupSettings{}, err
	}
	c, err := ad.cfg.State.Settings.Patch(ctx, group, nil)
	if err == nil {
		return c.Over(topology.DefaultGroupSettings(group)), nil
	}
	if have, known := ad.cfg.State.Settings.Get(group); known {
		return have, nil
	}
	return topology.GroupSettings{}, fmt.Errorf("settings of group %q: %w", group, err)
}

// PatchGroup applies a JSON patch to a group's settings and returns them once they are on a quorum.
//
// Errors: topology.ErrInvalid, and those of Leadership and Appender.
func (ad *Admin) PatchGroup(ctx context.Context, group string, body []byte) (topology.GroupSettings, error) {
	if err := topology.CheckName("group", group); err != nil {
		return topology.GroupSettings{}, err
	}
	var requested topology.GroupSettingsChange
	if err := requested.Patch(body); err != nil {
		return topology.GroupSettings{}, err
	}
	ad.cfg.State.Idle.Touch(group)
	c, err := ad.cfg.State.Settings.Patch(ctx, group, body)
	if err != nil {
		return topology.GroupSettings{}, fmt.Errorf("settings of group %q: %w", group, err)
	}
	return c.Over(topology.DefaultGroupSettings(group)), nil
}

// offsetInfo is a committed offset that a peer reports.
type offsetInfo struct {
	Group     string             `json:"group"`
	Topic     uuid.UUID          `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
	Version   topology.Version   `json:"version"`
	Timestamp int64              `json:"timestamp"`
	Retries   int                `json:"retries,omitempty"`
	topology.DeadLetterStatus
}

// ListOffsets returns a group's committed offsets on existing topics. An empty name selects all
// groups. It fails with topology.ErrUnavailable unless every partition can be read.
func (ad *Admin) ListOffsets(ctx context.Context, name string) ([]offsets.GroupOffset, error) {
	gathered := ad.listOffsets.Gather(ctx, call.PartitionsOf(ad.cfg.Cluster.Topics.List()...), name, electionWait)
	if err := gathered.Err(); err != nil {
		return nil, fmt.Errorf("committed offsets: %w", err)
	}
	return ad.offsetsOf(gathered), nil
}

// offsetsOf returns the leaders' offsets on existing topics, sorted.
func (ad *Admin) offsetsOf(gathered call.Gathered[[]offsetInfo]) (list []offsets.GroupOffset) {
	for _, part := range gathered.Parts {
		for _, i := range part.Value {
			t, exists := ad.cfg.Cluster.Topics.ByID(i.Topic)
			isValid := exists && i.Partition >= 0 && int(i.Partition) < t.Partitions && i.Offset >= 0
			if !isValid || !part.Ranges.Contains(t.PartitionToken(i.Partition)) {
				continue
			}
			list = append(list, offsets.GroupOffset{
				Group: i.Group, Topic: &t, Partition: i.Partition, Entry: offsets.Entry{Offset: i.Offset, Version: i.Version, Timestamp: i.Timestamp},
				Retries: i.Retries, Letters: i.DeadLetterStatus,
			})
		}
	}
	offsets.Sort(list)
	return list
}

func (ad *Admin) handleListOffsets(ctx context.Context, name string, ranges call.Ranges) ([]offsetInfo, error) {
	infos := []offsetInfo{}
	err := ad.cfg.Store.Scan(ctx, name, ranges.Contains, func(part []offsets.GroupOffset) {
		for _, p := range part {
			infos = append(infos, offsetInfo{
				Group: p.Group, Topic: p.Topic.ID, Partition: p.Partition, Offset: p.Offset, Version: p.Version, Timestamp: p.Timestamp,
				Retries: p.Retries, DeadLetterStatus: p.Letters,
			})
		}
	})
	return infos, err
}
