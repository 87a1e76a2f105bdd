package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/producing/importing"
)

// makeImports constructs what links and restores write through.
func (n *services) makeImports() error {
	n.importer = importing.New(importLogs{n})
	n.importTarget = &importTarget{Catalogue: n.catalogue, n: n}
	n.importTarget.group = call.New(n.calls, "import/group", n.importTarget.importLocal).WithTimeout(8 * time.Second)
	return nil
}

// importLogs implements importing.Logs.
type importLogs struct{ *services }

func (l importLogs) Info(log topology.LogID) data.LogInfo {
	return l.views.Client().Info(log)
}

func (l importLogs) LastAppend(log topology.LogID) (time.Time, error) {
	return l.views.Led().LastAppend(log)
}

func (l importLogs) Import(ctx context.Context, list []core.Import) { l.producer.Import(ctx, list) }

func (l importLogs) AdvanceStart(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	return logStarts{&l.logs}.advance(ctx, t, p, start)
}

// importTarget implements manifest.Target.
type importTarget struct {
	*topics.Catalogue
	n *services
	// group imports a Kafka group at its coordinator, or a native group's offsets on one topic at their
	// leader. It returns whether the group has members.
	group call.Call[manifest.Group, bool]
}

func (t *importTarget) ImportAccounts(ctx context.Context, a manifest.Accounts) error {
	return t.n.accounts.Import(ctx, a)
}

// restoreTarget implements receiver.Catalog.
type restoreTarget struct{ *importTarget }

func (t restoreTarget) ImportAccounts(ctx context.Context, a manifest.Accounts) error {
	return t.n.accounts.Restore(ctx, a)
}

func (t restoreTarget) AccountsState(ctx context.Context) (receiver.AccountsState, error) {
	mayHaveRemovals, err := t.n.accounts.MayHaveRemovals(ctx)
	if err != nil {
		return receiver.AccountsState{}, err
	}
	removed, err := t.n.accounts.Removed(ctx)
	return receiver.AccountsState{MayHaveRemovals: mayHaveRemovals, RemovedUsers: removed.Users, RemovedACLs: removed.ACLs}, err
}

func (t *importTarget) Ends(ctx context.Context, topic *topology.Topic) (ends []topology.Offset, _ error) {
	info, err := t.n.admin.DescribeTopic(ctx, core.Caller{}, topic.Name)
	if err == nil && info.ID != topic.ID {
		err = core.ErrTopicChanged
	}
	for _, l := range info.Logs {
		ends = append(ends, l.HighWatermark)
	}
	return ends, err
}

func (t *importTarget) ImportGroup(ctx context.Context, g manifest.Group) error {
	if g.Queue != nil {
		return t.n.queues.Import(ctx, g)
	}
	if g.Kafka {
		coordinator, err := t.n.kafkaGroups.FindCoordinator(ctx, core.Caller{}, g.Name)
		if err != nil {
			return err
		}
		if err := t.importKafkaConfig(ctx, g); err != nil {
			return err
		}
		return t.importAt(ctx, coordinator, g)
	}
	if err := t.n.groups.CheckNativeName(ctx, g.Name); err != nil {
		return err
	}
	type place struct {
		topic  string
		leader topology.Ordinal
	}
	parts := map[place][]manifest.Offset{}
	for _, o := range g.Offsets {
		topic, ok := t.Lookup(o.Topic)
		if !ok {
			return fmt.Errorf("topic %s: %w", o.Topic, topology.ErrUnknownTopic)
		}
		leader, err := t.n.Leader(topic.PartitionToken(o.Partition))
		if err != nil {
			return err
		}
		parts[place{o.Topic, leader}] = append(parts[place{o.Topic, leader}], o)
	}
	for at, offsets := range parts {
		if err := t.importAt(ctx, at.leader, manifest.Group{Name: g.Name, Offsets: offsets}); err != nil {
			return err
		}
	}
	if g.Settings == nil {
		return nil
	}
	// A group that has its own settings here keeps them.
	current, err := t.n.consumers.Admin.GroupSettings(ctx, g.Name)
	if err == nil && current == topology.DefaultGroupSettings(g.Name) && g.Settings.Over(current) != current {
		patch, _ := json.Marshal(g.Settings) // numbers and strings always encode
		_, err = t.n.consumers.Admin.PatchGroup(ctx, g.Name, patch)
	}
	return err
}

// importKafkaConfig leaves a group alone that has its own config here.
func (t *importTarget) importKafkaConfig(ctx context.Context, g manifest.Group) error {
	var unset core.KafkaGroupConfig
	if g.KafkaConfig == unset {
		return nil
	}
	if current, err := t.n.kafkaGroups.GroupConfig(ctx, core.Caller{}, g.Name); err != nil || current != unset {
		return err
	}
	patch := core.KafkaGroupConfigPatch{SessionMS: &g.KafkaConfig.SessionMS, HeartbeatMS: &g.KafkaConfig.HeartbeatMS}
	return t.n.kafkaGroups.AlterGroupConfig(ctx, core.Caller{}, g.Name, patch)
}

func (t *importTarget) importAt(ctx context.Context, broker topology.Ordinal, g manifest.Group) error {
	active, err := t.group.At(ctx, broker, g)
	if active {
		return manifest.ErrActiveGroup
	}
	return err
}

func (t *importTarget) importLocal(ctx context.Context, g manifest.Group) (active bool, err error) {
	if len(g.Offsets) == 0 {
		return false, nil
	}
	if g.Kafka {
		return t.importKafkaGroup(ctx, g)
	}
	topic, err := t.Find(ctx, g.Offsets[0].Topic)
	if err == nil {
		err = t.n.consumers.Admin.ImportOffsets(ctx, g.Name, topic, g.Offsets)
	}
	if errors.Is(err, manifest.ErrActiveGroup) {
		return true, nil
	}
	return false, err
}

func (t *importTarget) importKafkaGroup(ctx context.Context, g manifest.Group) (active bool, _ error) {
	groups := t.n.kafkaGroups
	if described, err := groups.Describe(ctx, core.Caller{}, g.Name); err != nil || len(described.Members) > 0 {
		return err == nil, err
	}
	var offsets []core.KafkaOffset
	for _, o := range g.Offsets {
		offsets = append(offsets, core.KafkaOffset{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset, LeaderEpoch: core.NoEpoch, Metadata: string(o.Metadata)})
	}
	stored, err := groups.FetchOffsets(ctx, core.Caller{}, core.KafkaOffsetQuery{Group: g.Name}, offsets)
	if err != nil {
		return false, err
	}
	for i := range slices.Backward(stored) {
		if stored[i].Offset >= offsets[i].Offset {
			offsets = slices.Delete(offsets, i, i+1)
		}
	}
	if len(offsets) == 0 {
		return false, nil
	}
	err = groups.ImportOffsets(ctx, g.Name, offsets)
	if errors.Is(err, core.ErrUnknownMember) {
		return true, nil
	}
	for _, o := range offsets {
		err = cmp.Or(err, o.Err)
	}
	return false, err
}

func (t *importTarget) ImportSchedules(ctx context.Context, list []core.Schedule) error {
	return t.n.schedules.Import(ctx, list)
}

func (t *importTarget) ImportSchemas(ctx context.Context, set core.SchemaSet) error {
	return t.n.schemas.Restore(ctx, set)
}

func (n *node) restoreReceiver() *receiver.Service {
	s := &receiver.Service{
		Catalog: restoreTarget{n.importTarget}, Importer: n.importer, Leader: n.Leader,
		MaxBytes: n.cfg.MemoryBudget, KeepBackups: n.keepBackups,
	}
	if n.guard != nil {
		s.Guard = n.acls
	}
	return s
}
