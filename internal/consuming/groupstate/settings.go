package consuming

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
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// settingsStore stores and distributes group settings. They are entries in the offsets logs of the
// metadata topic. The group name selects a partition, whose leader decides and broadcasts each
// change at once and again periodically.
type settingsStore struct {
	*env

	known settingsCache
	mu    sync.Mutex // held while settings are changed, until they are durable

	retries wait.Streak // of loading the settings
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
	// Principal is charged for new settings. An older broker ignores it.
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
func (k *settingsCache) merge(list []settingsSnapshot) (news bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.partitions == nil {
		k.partitions = map[topology.Partition]settingsSnapshot{}
	}
	for _, t := range list {
		old, ok := k.partitions[t.Partition]
		if ok && t.before(&old) {
			continue
		}
		news = news || !ok || !reflect.DeepEqual(old.Groups, t.Groups)
		k.partitions[t.Partition] = t
	}
	return news
}

func settingsPartitions() []topology.Partition {
	list := make([]topology.Partition, topology.TopicsTopic.Partitions)
	for i := range list {
		list[i] = topology.Partition(i)
	}
	return list
}

// Leaders rebroadcast all settings every settingsInterval. A broker requests missing ones every
// settingsRetryDelay.
const (
	settingsInterval   = 10 * time.Second
	settingsRetryDelay = time.Second
)

// get returns a group's effective settings from the cache. known is false until the first snapshot
// of its partition arrives.
func (ss *settingsStore) get(group string) (_ topology.GroupSettings, known bool) {
	c, known := ss.known.of(group)
	return c.Over(topology.DefaultGroupSettings(group)), known
}

// isDead reports whether r must be dead-lettered instead of redelivered. undecided means that this
// depends on group settings that the broker has not received yet.
func (ss *settingsStore) isDead(w offsets.RetryQueue, r *offsets.Retry) (dead, undecided bool) {
	set, known := ss.get(w.Group)
	dead = set.MaxDeliveries > 0 && (r.Deliveries >= set.MaxDeliveries || w.Log.IsExpiring(r))
	return dead && known, dead && !known
}

func (ss *settingsStore) patch(ctx context.Context, group string, patch []byte) (topology.GroupSettingsChange, error) {
	p := settingsPartition(group)
	start := topology.TopicsTopic.PartitionToken(p)
	call := settingsCall{Group: group, Patch: patch, Principal: core.CallerFrom(ctx).Principal}
	if ss.cluster.leads(topology.TopicsTopic, p) {
		return ss.patchLocal(ctx, call)
	}
	var c topology.GroupSettingsChange
	leader, err := ss.cfg.Cluster.Leaders.Leader(start)
	if err != nil {
		return c, err
	}
	body, err := json.Marshal(call)
	if err != nil {
		return c, err
	}
	reply, err := ss.cfg.Cluster.Peers.Call(ctx, leader, callSettings, body)
	if err != nil {
		return c, fmt.Errorf("at broker %d: %w", leader, err)
	}
	if err := json.Unmarshal(reply, &c); err != nil {
		return c, fmt.Errorf("at broker %d: %w: %w", leader, topology.ErrOutcomeUnknown, err)
	}
	return c, nil
}

func (ss *settingsStore) handleSettings(ctx context.Context, _ topology.Ordinal, call settingsCall) ([]byte, error) {
	if err := topology.CheckName("group", call.Group); err != nil {
		return nil, err
	}
	c, err := ss.patchLocal(ctx, call)
	if err != nil {
		return nil, err
	}
	return json.Marshal(c)
}

// patchLocal is patch on the leader of the settings partition.
func (ss *settingsStore) patchLocal(ctx context.Context, call settingsCall) (topology.GroupSettingsChange, error) {
	group, patch := call.Group, call.Patch
	p := settingsPartition(group)
	tp := ss.store.Topic(topology.TopicsTopic)
	if _, err := ss.store.Load(tp, p); err != nil {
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
		if err := ss.ledger.addOffsets(call.Principal, group, settingsWeight); err != nil {
			return c, err
		}
	}
	return c, ss.write(ctx, tp, p, group, offsets.Change{Settings: offsets.EncodeSettings(&c), Deleted: c == topology.GroupSettingsChange{}})
}

// write durably stores or deletes a group's settings, then broadcasts them. The caller holds mu.
func (ss *settingsStore) write(ctx context.Context, tp *offsets.Topic, p topology.Partition, group string, c offsets.Change) error {
	l := ss.store.Set(tp, p, group+offsets.SettingsSuffix, c)
	if err := ss.store.Flush(ctx, []*offsets.Log{l}); err != nil {
		return err
	}
	reported := ss.snapshots([]topology.Partition{p})
	ss.merge(reported)
	ss.cluster.notifyAll(ctx, ss.cluster.call(callKnownSettings), reported, nil)
	return nil
}

// delete removes a group's settings if this broker leads them, and reports whether any existed.
func (ss *settingsStore) delete(ctx context.Context, group string) (found bool, err error) {
	p := settingsPartition(group)
	if !ss.cluster.leads(topology.TopicsTopic, p) {
		return false, nil
	}
	tp := ss.store.Topic(topology.TopicsTopic)
	if _, err := ss.store.Load(tp, p); err != nil {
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
func (ss *settingsStore) snapshots(partitions []topology.Partition) []settingsSnapshot {
	tp := ss.store.Topic(topology.TopicsTopic)
	var list []settingsSnapshot
	for _, p := range partitions {
		if !ss.cluster.leads(topology.TopicsTopic, p) {
			continue
		}
		v, err := ss.store.Load(tp, p)
		if err != nil {
			ss.log.WithLevel(ss.retries.Fail()).Err(err).Int32("partition", int32(p)).Msg("group settings are not loaded yet")
			continue
		}
		reported := settingsSnapshot{Partition: p, Groups: map[string]topology.GroupSettingsChange{}, Version: v, Sequence: ss.known.sequence.Add(1)}
		if l := tp.Lookup(p); l != nil {
			for _, key := range l.SettingsKeys() {
				group := key[:len(key)-len(offsets.SettingsSuffix)]
				if c, err := offsets.StoredSettings(l, group); err == nil {
					reported.Groups[group] = c
				}
			}
		}
		list = append(list, reported)
	}
	return list
}

func (ss *settingsStore) merge(list []settingsSnapshot) {
	if ss.known.merge(list) {
		ss.store.RecheckRetries() // the delivery limit may have changed
	}
}

func (ss *settingsStore) handleSnapshots(_ context.Context, from topology.Ordinal, list []settingsSnapshot) ([]byte, error) {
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
		if t.Partition < 0 || int(t.Partition) >= topology.TopicsTopic.Partitions || ss.cluster.leads(topology.TopicsTopic, t.Partition) {
			return true
		}
		leader, err := ss.cfg.Cluster.Leaders.Leader(topology.TopicsTopic.PartitionToken(t.Partition))
		return err == nil && leader != from
	})
	ss.merge(list)
	return nil, nil
}

// run broadcasts settings and fetches missing ones until ctx ends.
func (ss *settingsStore) run(ctx context.Context) {
	tick := time.NewTicker(settingsRetryDelay)
	defer tick.Stop()
	var reported time.Time
	for {
		if now := ss.cfg.Now(); now.Sub(reported) >= settingsInterval {
			reported = now
			if list := ss.snapshots(settingsPartitions()); len(list) > 0 {
				ss.merge(list)
				ss.cluster.notifyAll(ctx, ss.cluster.call(callKnownSettings), list, nil)
			}
		}
		ss.fetchMissing(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// fetchMissing loads uncached settings partitions from their leaders.
func (ss *settingsStore) fetchMissing(ctx context.Context) {
	var lacks []topology.Partition
	ss.known.mu.RLock()
	for _, p := range settingsPartitions() {
		if _, ok := ss.known.partitions[p]; !ok {
			lacks = append(lacks, p)
		}
	}
	ss.known.mu.RUnlock()
	if len(lacks) == 0 {
		return
	}
	ss.merge(ss.snapshots(lacks))
	var peers []topology.Ordinal
	for _, p := range lacks {
		leader, err := ss.cfg.Cluster.Leaders.Leader(topology.TopicsTopic.PartitionToken(p))
		if err == nil && leader != ss.cfg.Cluster.Self && !slices.Contains(peers, leader) && slices.Contains(ss.cfg.Cluster.Peers.Live(), leader) {
			peers = append(peers, leader)
		}
	}
	for _, peer := range peers {
		call, cancel := context.WithTimeout(ctx, ss.cfg.PeerTimeout)
		reply, err := ss.cfg.Cluster.Peers.Call(call, peer, callKnownSettings, []byte("null"))
		cancel()
		var list []settingsSnapshot
		if err == nil && json.Unmarshal(reply, &list) == nil {
			ss.merge(slices.DeleteFunc(list, func(t settingsSnapshot) bool { return !slices.Contains(lacks, t.Partition) }))
		}
	}
}
