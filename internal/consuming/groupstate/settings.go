package groupstate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Settings stores and distributes group settings. They are entries in the offsets logs of the
// metadata topic. The group name selects a partition, whose leader decides and broadcasts each
// change at once and again periodically.
type Settings struct {
	cfg    *Config
	ledger *Ledger

	known settingsCache
	mu    wait.Mutex // held while settings are changed, until they are durable

	retries wait.Streak // of loading the settings

	patch call.Call[settingsCall, topology.GroupSettingsChange]
	// distribute sends snapshots and returns nothing. With nil, it returns the receiver's as JSON.
	distribute call.Call[[]settingsSnapshot, call.Raw]
}

// settingsPartition returns the metadata partition that stores the settings of group.
func settingsPartition(group string) topology.Partition {
	return topology.TopicsTopic.PartitionOf(token.OfString(group))
}

// settingsCache holds the latest snapshot of each settings partition.
type settingsCache struct {
	mu         sync.RWMutex
	partitions map[topology.Partition]settingsSnapshot // under mu; absent until received

	sequence atomic.Uint64 // numbers local snapshots; taken before they are read
}

func (k *settingsCache) of(group string) (c topology.GroupSettingsChange, known bool) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	all, known := k.partitions[settingsPartition(group)]
	return all.Groups[group], known
}

// settingsCall asks the leader for a group's settings, after applying Patch if it is set.
type settingsCall struct {
	Group string          `json:"group"`
	Patch json.RawMessage `json:"patch,omitempty"`
	// Principal is charged for new settings.
	Principal string `json:"principal,omitempty"`
}

// settingsSnapshot holds all settings in one partition, as reported by its leader.
type settingsSnapshot struct {
	Partition topology.Partition                      `json:"partition"`
	Groups    map[string]topology.GroupSettingsChange `json:"groups"`
	Version   topology.Version                        `json:"version"` // the leader's generation
	Sequence  uint64                                  `json:"look"`    // orders snapshots within a generation
}

func (t *settingsSnapshot) before(o *settingsSnapshot) bool {
	return t.Version < o.Version || t.Version == o.Version && t.Sequence < o.Sequence
}

// merge stores the snapshots that are not outdated and reports whether anything changed.
func (k *settingsCache) merge(list []settingsSnapshot) (changed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, t := range list {
		old, ok := k.partitions[t.Partition]
		if ok && t.before(&old) {
			continue
		}
		changed = changed || !ok || !reflect.DeepEqual(old.Groups, t.Groups)
		k.partitions[t.Partition] = t
	}
	return changed
}

func settingsPartitions() []topology.Partition {
	list := make([]topology.Partition, topology.TopicsTopic.Partitions)
	for i := range list {
		list[i] = topology.Partition(i)
	}
	return list
}

// Leaders rebroadcast all settings every settingsInterval. A broker requests missing ones every
// SettingsRetryDelay.
const (
	settingsInterval   = 10 * time.Second
	SettingsRetryDelay = time.Second
)

// Get returns a group's effective settings from the cache. known is false until the first snapshot
// of its partition arrives.
func (ss *Settings) Get(group string) (_ topology.GroupSettings, known bool) {
	c, known := ss.known.of(group)
	return c.Over(topology.DefaultGroupSettings(group)), known
}

// IsDead reports whether r must be dead-lettered instead of redelivered. undecided means that this
// depends on group settings that the broker has not received yet.
func (ss *Settings) IsDead(w offsets.GroupLog, r *offsets.Retry) (dead, undecided bool) {
	set, known := ss.Get(w.Group)
	dead = set.MaxDeliveries > 0 && (r.Deliveries >= set.MaxDeliveries || w.Log.IsExpiring(r))
	return dead && known, dead && !known
}

// PendingLetters returns the unwritten dead letters of w, least recently attempted first. undecided
// is as for IsDead.
func (ss *Settings) PendingLetters(w offsets.GroupLog) (letters []offsets.PendingLetter, undecided bool) {
	return w.DeadLetters(ss.cfg.Now().UnixMilli(), ss.IsDead)
}

// Patch applies a JSON patch at the leader of the group's settings, and returns them once they are on
// a quorum. An empty patch only reads them.
func (ss *Settings) Patch(ctx context.Context, group string, patch []byte) (topology.GroupSettingsChange, error) {
	p := settingsPartition(group)
	req := settingsCall{Group: group, Patch: patch, Principal: core.CallerFrom(ctx).Principal}
	if ss.cfg.Cluster.Leads(topology.TopicsTopic, p) {
		return ss.patchLocal(ctx, req)
	}
	var c topology.GroupSettingsChange
	leader, err := ss.cfg.Cluster.Leaders.Leader(topology.TopicsTopic.PartitionToken(p))
	if err != nil {
		return c, err
	}
	if c, err = ss.patch.At(ctx, leader, req); err != nil {
		return c, fmt.Errorf("at broker %d: %w", leader, err)
	}
	return c, nil
}

// patchLocal is Patch on the leader of the settings partition.
func (ss *Settings) patchLocal(ctx context.Context, req settingsCall) (topology.GroupSettingsChange, error) {
	group, patch := req.Group, req.Patch
	if err := topology.CheckName("group", group); err != nil {
		return topology.GroupSettingsChange{}, err
	}
	p := settingsPartition(group)
	tp := ss.cfg.Store.Topic(topology.TopicsTopic)
	if _, err := ss.cfg.Store.Load(tp, p); err != nil {
		return topology.GroupSettingsChange{}, err
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	c, err := offsets.StoredSettings(tp.Lookup(p), group)
	if err != nil || len(patch) == 0 {
		return c, err
	}
	isNew := c == topology.GroupSettingsChange{}
	if err := c.Patch(patch); err != nil {
		return c, err
	}
	full := c.Over(topology.DefaultGroupSettings(group))
	if err := full.Check(); err != nil {
		return c, err
	}
	if isNew && c != (topology.GroupSettingsChange{}) {
		if err := ss.ledger.addOffsets(reserveShare, req.Principal, group, settingsWeight); err != nil {
			return c, err
		}
	}
	return c, ss.write(ctx, tp, p, group, offsets.Change{Settings: offsets.EncodeSettings(&c), Deleted: c == topology.GroupSettingsChange{}})
}

// write durably stores or deletes a group's settings, then broadcasts them. The caller holds mu.
func (ss *Settings) write(ctx context.Context, tp *offsets.Topic, p topology.Partition, group string, c offsets.Change) error {
	l := ss.cfg.Store.Set(tp, p, group+offsets.SettingsSuffix, c)
	if err := ss.cfg.Store.Flush(ctx, []*offsets.Log{l}); err != nil {
		return err
	}
	list := ss.snapshots([]topology.Partition{p})
	ss.merge(list)
	clusterview.Notify(ctx, ss.cfg.Cluster, ss.distribute, list)
	return nil
}

// Delete removes a group's settings if this broker leads them, and reports whether any existed.
func (ss *Settings) Delete(ctx context.Context, group string) (found bool, err error) {
	p := settingsPartition(group)
	if !ss.cfg.Cluster.Leads(topology.TopicsTopic, p) {
		return false, nil
	}
	tp := ss.cfg.Store.Topic(topology.TopicsTopic)
	if _, err := ss.cfg.Store.Load(tp, p); err != nil {
		return false, err
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	l := tp.Lookup(p)
	if l == nil {
		return false, nil
	}
	if _, ok := l.LookupAux(group + offsets.SettingsSuffix); !ok {
		return false, nil
	}
	return true, ss.write(ctx, tp, p, group, offsets.Change{Deleted: true})
}

// snapshots returns a snapshot of each given partition that this broker leads and can load.
func (ss *Settings) snapshots(partitions []topology.Partition) []settingsSnapshot {
	tp := ss.cfg.Store.Topic(topology.TopicsTopic)
	var list []settingsSnapshot
	for _, p := range partitions {
		if !ss.cfg.Cluster.Leads(topology.TopicsTopic, p) {
			continue
		}
		v, err := ss.cfg.Store.Load(tp, p)
		if err != nil {
			ss.cfg.Logger.WithLevel(ss.retries.Fail()).Err(err).Int32("partition", int32(p)).Msg("group settings are not loaded yet")
			continue
		}
		snapshot := settingsSnapshot{Partition: p, Groups: map[string]topology.GroupSettingsChange{}, Version: v, Sequence: ss.known.sequence.Add(1)}
		if l := tp.Lookup(p); l != nil {
			for _, key := range l.SettingsKeys() {
				group := key[:len(key)-len(offsets.SettingsSuffix)]
				if c, err := offsets.StoredSettings(l, group); err == nil {
					snapshot.Groups[group] = c
				}
			}
		}
		list = append(list, snapshot)
	}
	return list
}

func (ss *Settings) merge(list []settingsSnapshot) {
	if ss.known.merge(list) {
		ss.cfg.Store.RecheckRetries() // the delivery limit may have changed
	}
}

func (ss *Settings) handleSnapshots(_ context.Context, from topology.Ordinal, list []settingsSnapshot) (call.Raw, error) {
	if list == nil { // null requests this broker's snapshots
		return json.Marshal(ss.snapshots(settingsPartitions()))
	}
	for _, t := range list {
		for group, c := range t.Groups {
			set := c.Over(topology.DefaultGroupSettings(group))
			if err := errors.Join(topology.CheckName("group", group), set.Check()); err != nil {
				return nil, fmt.Errorf("%w group settings: %w", topology.ErrInvalid, err)
			}
		}
	}
	list = slices.DeleteFunc(list, func(t settingsSnapshot) bool {
		if t.Partition < 0 || int(t.Partition) >= topology.TopicsTopic.Partitions || ss.cfg.Cluster.Leads(topology.TopicsTopic, t.Partition) {
			return true
		}
		leader, err := ss.cfg.Cluster.Leaders.Leader(topology.TopicsTopic.PartitionToken(t.Partition))
		return err == nil && leader != from
	})
	ss.merge(list)
	return nil, nil
}

// Run broadcasts settings and fetches missing ones until ctx ends.
func (ss *Settings) Run(ctx context.Context) {
	var broadcastAt time.Time
	for ctx.Err() == nil {
		if now := ss.cfg.Now(); now.Sub(broadcastAt) >= settingsInterval {
			broadcastAt = now
			if list := ss.snapshots(settingsPartitions()); len(list) > 0 {
				ss.merge(list)
				clusterview.Notify(ctx, ss.cfg.Cluster, ss.distribute, list)
			}
		}
		ss.FetchMissing(ctx)
		wait.Sleep(ctx, SettingsRetryDelay)
	}
}

// FetchMissing loads uncached settings partitions from their leaders.
func (ss *Settings) FetchMissing(ctx context.Context) {
	var missing []topology.Partition
	ss.known.mu.RLock()
	for _, p := range settingsPartitions() {
		if _, ok := ss.known.partitions[p]; !ok {
			missing = append(missing, p)
		}
	}
	ss.known.mu.RUnlock()
	if len(missing) == 0 {
		return
	}
	ss.merge(ss.snapshots(missing))
	var peers []topology.Ordinal
	for _, p := range missing {
		if leader := ss.cfg.Cluster.LiveLeader(topology.TopicsTopic.PartitionToken(p)); leader != nil && !slices.Contains(peers, *leader) {
			peers = append(peers, *leader)
		}
	}
	for _, peer := range peers {
		reply, err := ss.distribute.WithTimeout(ss.cfg.Cluster.PeerTimeout).At(ctx, peer, nil)
		var list []settingsSnapshot
		if err == nil && json.Unmarshal(reply, &list) == nil {
			ss.merge(slices.DeleteFunc(list, func(t settingsSnapshot) bool { return !slices.Contains(missing, t.Partition) }))
		}
	}
}

// Export returns the changed settings of the groups whose names this broker leads.
func (ss *Settings) Export() (groups []manifest.Group, _ error) {
	led := slices.DeleteFunc(settingsPartitions(), func(p topology.Partition) bool { return !ss.cfg.Cluster.Leads(topology.TopicsTopic, p) })
	snapshots := ss.snapshots(led)
	if len(snapshots) < len(led) {
		return nil, fmt.Errorf("%w: the group settings are not loaded yet", topology.ErrUnavailable)
	}
	for _, s := range snapshots {
		for name, change := range s.Groups {
			if change != (topology.GroupSettingsChange{}) {
				groups = append(groups, manifest.Group{Name: name, Settings: &change})
			}
		}
	}
	return groups, nil
}
