package groupadmin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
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
			info := v.ends.info(log)
			view := topology.GroupPartition{
				Topic: name, Partition: p, Token: t.PartitionToken(p), Start: info.Start, End: info.Visible, Owner: v.owners[log],
				Retries: v.at[log].Retries, DeadLetterStatus: v.at[log].Letters,
			}
			pos, stored := v.at[log]
			if stored || v.hasOffsets[name] {
				view.Committed = &pos.Offset
				view.End, view.Lag = info.EndFor(pos.Offset), info.Lag(pos.Offset, t.MarginsOf(p))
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

// Group describes a group's members and its progress on every topic that it subscribes to or has
// offsets for. ok is false if it has neither members nor offsets. Unreadable offsets are logged and
// omitted.
func (ad *Admin) Group(ctx context.Context, name string) (_ topology.GroupDetail, ok bool) {
	stored, err := ad.ListOffsets(ctx, name)
	if err != nil && ctx.Err() == nil {
		ad.cfg.Logger.Error().Err(err).Str("group", name).Msg("failed to read committed offsets for group description")
	}
	v := groupView{at: map[topology.LogID]offsets.GroupOffset{}, topics: map[string]topology.Topic{}, hasOffsets: map[string]bool{}}
	for _, p := range stored {
		v.at[p.Topic.Log(p.Partition)] = p
		v.topics[p.Topic.Name] = *p.Topic
		v.hasOffsets[p.Topic.Name] = true
	}
	live, ok := ad.cfg.Members.Describe(name)
	detail := topology.GroupDetail{Name: name, Epoch: live.Epoch, Members: append([]topology.GroupMember{}, live.Members...)}
	if !ok && len(stored) == 0 {
		return detail, false
	}
	v.owners = live.Owners
	for _, t := range live.Topics {
		v.topics[t.Name] = t
	}
	v.ends = ad.logBounds(ctx, slices.Collect(maps.Values(v.topics)))
	detail.Partitions = v.partitions()
	return detail, true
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
	if requested.CountTimeouts != nil && *requested.CountTimeouts {
		if err := topology.RequireLevel(ad.cfg.Cluster.FeatureLevel(), topology.Level2, "countTimeouts"); err != nil {
			return topology.GroupSettings{}, err
		}
	}
	if requested.DeadLetterTopic != nil {
		if err := topology.RequireTopicNames(ad.cfg.Cluster.FeatureLevel(), *requested.DeadLetterTopic); err != nil {
			return topology.GroupSettings{}, err
		}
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

// ListOffsets returns a group's committed offsets on existing topics, from this broker and its
// peers. An empty name selects all groups.
func (ad *Admin) ListOffsets(ctx context.Context, name string) ([]offsets.GroupOffset, error) {
	list, err := ad.cfg.Store.List(ctx, name, false)
	if err != nil {
		return list, err
	}
	list = append(list, ad.listPeerOffsets(ctx, name)...)
	offsets.Sort(list)
	return list, nil
}

// listPeerOffsets returns the offsets on partitions that peers lead, omitting unreachable peers.
func (ad *Admin) listPeerOffsets(ctx context.Context, name string) []offsets.GroupOffset {
	var list []offsets.GroupOffset
	for _, r := range clusterview.AskLeaders(ctx, ad.cfg.Cluster, ad.listOffsets, name) {
		if r.Err != nil && ctx.Err() == nil {
			ad.cfg.Logger.Warn().Err(r.Err).Int("peer", int(r.Broker)).Msg("failed to fetch committed offsets from peer; group list is incomplete")
		}
		for _, i := range r.Value {
			t, ok := ad.cfg.Cluster.Topics.ByID(i.Topic)
			if !ok || i.Partition < 0 || int(i.Partition) >= t.Partitions || i.Offset < 0 || ad.cfg.Cluster.Leads(t, i.Partition) {
				continue
			}
			list = append(list, offsets.GroupOffset{
				Group: i.Group, Topic: &t, Partition: i.Partition, Entry: offsets.Entry{Offset: i.Offset, Version: i.Version, Timestamp: i.Timestamp},
				Retries: i.Retries, Letters: i.DeadLetterStatus,
			})
		}
	}
	// Two brokers may briefly both claim leadership.
	offsets.Sort(list)
	return slices.CompactFunc(list, func(a, b offsets.GroupOffset) bool {
		return a.Group == b.Group && a.Topic.ID == b.Topic.ID && a.Partition == b.Partition
	})
}

func (ad *Admin) handleListOffsets(ctx context.Context, name string) ([]offsetInfo, error) {
	list, err := ad.cfg.Store.List(ctx, name, false)
	if err != nil {
		return nil, err
	}
	infos := make([]offsetInfo, 0, len(list))
	for _, p := range list {
		infos = append(infos, offsetInfo{
			Group: p.Group, Topic: p.Topic.ID, Partition: p.Partition, Offset: p.Offset, Version: p.Version, Timestamp: p.Timestamp,
			Retries: p.Retries, DeadLetterStatus: p.Letters,
		})
	}
	return infos, nil
}
