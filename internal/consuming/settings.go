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

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// settingsPartition is where the settings of a group lie.
func settingsPartition(group string) topology.Partition {
	return topology.TopicsTopic.PartitionOf(token.OfString(group))
}

// knownSettings are what this broker has heard of what others decide.
type knownSettings struct {
	mu         sync.RWMutex
	partitions map[topology.Partition]toldSettings // under mu; none for a partition: nothing was heard of it

	looks atomic.Uint64 // at what this broker decides, counted when they begin
}

func (k *knownSettings) of(group string) (c topology.GroupSettingsChange, known bool) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	all, known := k.partitions[settingsPartition(group)]
	return all.Groups[group], known
}

// settingsOf is what holds for a group, as far as this broker knows. known is false while it has not heard of any.
func (s *Service) settingsOf(group string) (_ topology.GroupSettings, known bool) {
	c, known := s.settings.of(group)
	return c.Over(topology.DefaultGroupSettings(group)), known
}

// GroupSettings is what holds for a group, by whoever decides; while that one cannot be asked, what is known of it here.
//
// Errors: topology.ErrInvalid, topology.ErrUnavailable.
func (s *Service) GroupSettings(ctx context.Context, group string) (topology.GroupSettings, error) {
	if err := topology.CheckName("group", group); err != nil {
		return topology.GroupSettings{}, err
	}
	c, err := s.changeSettings(ctx, group, nil)
	if err == nil {
		return c.Over(topology.DefaultGroupSettings(group)), nil
	}
	if have, known := s.settingsOf(group); known {
		return have, nil
	}
	return topology.GroupSettings{}, fmt.Errorf("settings of group %q: %w", group, err)
}

// PatchGroup applies a JSON patch to a group's settings and returns them once they are on a quorum.
//
// Errors: topology.ErrInvalid, and those of Leadership and Appender.
func (s *Service) PatchGroup(ctx context.Context, group string, body []byte) (topology.GroupSettings, error) {
	if err := topology.CheckName("group", group); err != nil {
		return topology.GroupSettings{}, err
	}
	var requested topology.GroupSettingsChange
	if err := requested.Patch(body); err != nil {
		return topology.GroupSettings{}, err
	}
	if requested.CountTimeouts != nil && *requested.CountTimeouts {
		if err := topology.RequireLevel(s.cfg.FeatureLevel(), topology.Level2, "countTimeouts"); err != nil {
			return topology.GroupSettings{}, err
		}
	}
	s.touchGroup(group)
	c, err := s.changeSettings(ctx, group, body)
	if err != nil {
		return topology.GroupSettings{}, fmt.Errorf("settings of group %q: %w", group, err)
	}
	return c.Over(topology.DefaultGroupSettings(group)), nil
}

// settingsCall asks whoever decides for the settings of a group, and changes them first if there is a patch.
type settingsCall struct {
	Group string          `json:"group"`
	Patch json.RawMessage `json:"patch,omitempty"`
}

func (s *Service) changeSettings(ctx context.Context, group string, patch []byte) (topology.GroupSettingsChange, error) {
	p := settingsPartition(group)
	start := topology.TopicsTopic.PartitionToken(p)
	if s.leads(topology.TopicsTopic, p) {
		return s.changeSettingsHere(ctx, group, patch)
	}
	var c topology.GroupSettingsChange
	leader, err := s.cfg.Cluster.Leaders.Leader(start)
	if err != nil {
		return c, err
	}
	body, err := json.Marshal(settingsCall{Group: group, Patch: patch})
	if err != nil {
		return c, err
	}
	answer, err := s.cfg.Cluster.Peers.Call(ctx, leader, callSettings, body)
	if err != nil {
		return c, fmt.Errorf("at broker %d: %w", leader, err)
	}
	if err := json.Unmarshal(answer, &c); err != nil {
		return c, fmt.Errorf("at broker %d: %w: %w", leader, topology.ErrOutcomeUnknown, err)
	}
	return c, nil
}

func (s *Service) handleSettings(ctx context.Context, _ topology.Ordinal, call settingsCall) ([]byte, error) {
	if err := topology.CheckName("group", call.Group); err != nil {
		return nil, err
	}
	c, err := s.changeSettingsHere(ctx, call.Group, call.Patch)
	if err != nil {
		return nil, err
	}
	return json.Marshal(c)
}

// changeSettingsHere is changeSettings where this broker decides.
func (s *Service) changeSettingsHere(ctx context.Context, group string, patch []byte) (topology.GroupSettingsChange, error) {
	p := settingsPartition(group)
	tp := s.positions.Topic(topology.TopicsTopic)
	if _, err := s.positions.Load(tp, p); err != nil {
		return topology.GroupSettingsChange{}, err
	}
	s.settingsMu.Lock()
	defer s.settingsMu.Unlock()
	c, err := offsets.StoredSettings(tp.Lookup(p), group)
	if err != nil || len(patch) == 0 {
		return c, err
	}
	if err := c.Patch(patch); err != nil {
		return c, err
	}
	full := c.Over(topology.DefaultGroupSettings(group))
	if err := full.Check(); err != nil {
		return c, err
	}
	return c, s.storeSettings(ctx, tp, p, group, offsets.Change{Settings: offsets.EncodeSettings(&c), Deleted: c == topology.GroupSettingsChange{}})
}

// storeSettings writes settings of a group, or that it has none, and has all brokers know. The caller holds settingsMu.
func (s *Service) storeSettings(ctx context.Context, tp *offsets.Topic, p topology.Partition, group string, c offsets.Change) error {
	l := s.positions.Set(tp, p, group+offsets.SettingsSuffix, c)
	if err := s.positions.Flush(ctx, []*offsets.Log{l}); err != nil {
		return err
	}
	told := s.ledSettings([]topology.Partition{p})
	s.takeSettings(told)
	s.tellAll(ctx, s.call(callKnownSettings), told, nil)
	return nil
}

// forgetSettings removes what a group has set, where this broker decides, and tells whether there was something.
func (s *Service) forgetSettings(ctx context.Context, group string) (found bool, err error) {
	p := settingsPartition(group)
	if !s.leads(topology.TopicsTopic, p) {
		return false, nil
	}
	tp := s.positions.Topic(topology.TopicsTopic)
	if _, err := s.positions.Load(tp, p); err != nil {
		return false, err
	}
	s.settingsMu.Lock()
	defer s.settingsMu.Unlock()
	l := tp.Lookup(p)
	if l == nil {
		return false, nil
	}
	if _, ok := l.LookupAux(group + offsets.SettingsSuffix); !ok {
		return false, nil
	}
	return true, s.storeSettings(ctx, tp, p, group, offsets.Change{Deleted: true})
}

// toldSettings are all settings in some partitions, as the one says who decides there.
type toldSettings struct {
	Partition topology.Partition                      `json:"partition"`
	Groups    map[string]topology.GroupSettingsChange `json:"groups"`
	Version   topology.Version                        `json:"version"` // of the generation in which that one decides
	Look      uint64                                  `json:"look"`    // its number there: what was seen earlier may arrive later
}

func (t *toldSettings) before(o *toldSettings) bool {
	return t.Version < o.Version || t.Version == o.Version && t.Look < o.Look
}

// ledSettings are the settings in those of partitions that this broker leads and has loaded.
func (s *Service) ledSettings(partitions []topology.Partition) []toldSettings {
	tp := s.positions.Topic(topology.TopicsTopic)
	var list []toldSettings
	for _, p := range partitions {
		if !s.leads(topology.TopicsTopic, p) {
			continue
		}
		v, err := s.positions.Load(tp, p)
		if err != nil {
			s.log.Debug().Err(err).Int32("partition", int32(p)).Msg("group settings are not loaded yet")
			continue
		}
		told := toldSettings{Partition: p, Groups: map[string]topology.GroupSettingsChange{}, Version: v, Look: s.settings.looks.Add(1)}
		if l := tp.Lookup(p); l != nil {
			for _, key := range l.SettingsKeys() {
				group := key[:len(key)-len(offsets.SettingsSuffix)]
				if c, err := offsets.StoredSettings(l, group); err == nil {
					told.Groups[group] = c
				}
			}
		}
		list = append(list, told)
	}
	return list
}

// takeSettings takes over what whoever decides tells of settings.
func (s *Service) takeSettings(list []toldSettings) {
	if s.settings.take(list) {
		s.positions.RecheckRetries() // retries may be dead letters now, or not any more
	}
}

// take tells whether list says something new.
func (k *knownSettings) take(list []toldSettings) (news bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.partitions == nil {
		k.partitions = map[topology.Partition]toldSettings{}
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

func (s *Service) handleKnownSettings(_ context.Context, from topology.Ordinal, list []toldSettings) ([]byte, error) {
	if list == nil { // a question
		return json.Marshal(s.ledSettings(allSettings()))
	}
	for _, t := range list {
		for group, c := range t.Groups {
			set := c.Over(topology.DefaultGroupSettings(group))
			if err := errors.Join(topology.CheckName("group", group), set.Check()); err != nil {
				return nil, fmt.Errorf("%w group settings: %w", topology.ErrInvalid, err)
			}
		}
	}
	list = slices.DeleteFunc(list, func(t toldSettings) bool {
		if t.Partition < 0 || int(t.Partition) >= topology.TopicsTopic.Partitions || s.leads(topology.TopicsTopic, t.Partition) {
			return true
		}
		leader, err := s.cfg.Cluster.Leaders.Leader(topology.TopicsTopic.PartitionToken(t.Partition))
		return err == nil && leader != from
	})
	s.takeSettings(list)
	return nil, nil
}

// allSettings are the partitions that settings of groups lie in.
func allSettings() []topology.Partition {
	list := make([]topology.Partition, topology.TopicsTopic.Partitions)
	for i := range list {
		list[i] = topology.Partition(i)
	}
	return list
}

// settingsInterval is how often those who decide tell the others of all settings again, and settingsSoon how often a broker
// asks while it has not heard of all of them.
const (
	settingsInterval = 10 * time.Second
	settingsSoon     = time.Second
)

// spreadSettings keeps what is known of settings up to date until ctx ends.
func (s *Service) spreadSettings(ctx context.Context) {
	tick := time.NewTicker(settingsSoon)
	defer tick.Stop()
	var told time.Time
	for {
		if now := s.cfg.Now(); now.Sub(told) >= settingsInterval {
			told = now
			if list := s.ledSettings(allSettings()); len(list) > 0 {
				s.takeSettings(list)
				s.tellAll(ctx, s.call(callKnownSettings), list, nil)
			}
		}
		s.askSettings(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// askSettings asks for what is not known yet.
func (s *Service) askSettings(ctx context.Context) {
	var lacks []topology.Partition
	s.settings.mu.RLock()
	for _, p := range allSettings() {
		if _, ok := s.settings.partitions[p]; !ok {
			lacks = append(lacks, p)
		}
	}
	s.settings.mu.RUnlock()
	if len(lacks) == 0 {
		return
	}
	s.takeSettings(s.ledSettings(lacks))
	var peers []topology.Ordinal
	for _, p := range lacks {
		leader, err := s.cfg.Cluster.Leaders.Leader(topology.TopicsTopic.PartitionToken(p))
		if err == nil && leader != s.cfg.Cluster.Self && !slices.Contains(peers, leader) && slices.Contains(s.cfg.Cluster.Peers.Live(), leader) {
			peers = append(peers, leader)
		}
	}
	for _, peer := range peers {
		call, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
		answer, err := s.cfg.Cluster.Peers.Call(call, peer, callKnownSettings, []byte("null"))
		cancel()
		var list []toldSettings
		if err == nil && json.Unmarshal(answer, &list) == nil {
			s.takeSettings(slices.DeleteFunc(list, func(t toldSettings) bool { return !slices.Contains(lacks, t.Partition) }))
		}
	}
}
