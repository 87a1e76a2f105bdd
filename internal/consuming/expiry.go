package consuming

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/topology"
)

// With Config.GroupRetention set, groups without members are deleted:
//
//  1. Each broker keeps an idle clock, which advances only while every replica is reachable and
//     every partition has a leader. Downtime, network partitions and wall-clock jumps age no group.
//  2. It records the clock's reading whenever a group is active. A group without a reading counts
//     as active at 0, so a new or wiped broker delays expiry instead of causing it.
//  3. A broker proposes the groups that are idle by its readings. Every other broker must agree,
//     because a member may be known to only one of them.
//  4. Each broker then checks once more, and deletes the group from the partitions that it leads.
//
// Commit timestamps alone would not do: a group on a quiet topic is active without committing.

// activityPrefix is the local database key of the idle clock. Followed by a group's name, it is the
// key of that group's reading. Values are big-endian nanoseconds.
const activityPrefix = "a/"

// callExpire takes an expireCall and returns the groups that the receiver also finds idle. An older
// broker fails the call, so nothing expires during a rolling upgrade.
const callExpire = "consumers/expire"

type expireCall struct {
	Groups []string `json:"groups"`
	Delete bool     `json:"delete,omitempty"`
}

const (
	ticksPerExpiry    = 5    // ticks of the idle clock between searches for idle groups
	readingsPerUpdate = 180  // keeps a database transaction below 64 KiB
	groupsPerCall     = 1000 // in one expireCall
)

// groupActivity tracks when groups were last active on this broker.
type groupActivity struct {
	mu       sync.Mutex // no other lock is acquired under it
	clock    time.Duration
	started  time.Duration            // clock when this process loaded it
	readings map[string]time.Duration // never earlier than the group's last activity
	touched  map[string]struct{}      // active since the last tick
}

// touchGroup restarts the retention period of a group.
func (s *Service) touchGroup(name string) {
	if s.cfg.GroupRetention <= 0 {
		return
	}
	s.activity.mu.Lock()
	defer s.activity.mu.Unlock()
	s.activity.touched[name] = struct{}{}
}

// expireGroups runs the idle clock and deletes idle groups until ctx ends.
func (s *Service) expireGroups(ctx context.Context) {
	if err := s.loadActivity(); err != nil {
		s.log.Error().Err(err).Msg("failed to load group activity; groups will not expire")
		return
	}
	if s.cfg.GroupRetention <= 0 {
		return
	}
	interval := min(max(s.cfg.GroupRetention/50, 50*time.Millisecond), 10*time.Second)
	for tick := 1; ctx.Err() == nil; tick++ {
		var elapsed time.Duration
		if pause(ctx, interval) && s.seesWholeCluster() {
			elapsed = interval
		}
		err := s.advanceIdleClock(elapsed) // also saves the last activity at shutdown
		if err == nil && elapsed > 0 && tick%ticksPerExpiry == 0 {
			err = s.proposeExpiry(ctx)
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msg("failed to expire idle groups; will retry")
		}
	}
}

// loadActivity restores the idle clock and the readings. With expiry disabled it deletes them, since
// they would be out of date by the time it is enabled again.
func (s *Service) loadActivity() error {
	if s.cfg.GroupRetention <= 0 {
		return s.positions.DeletePrefix([]byte(activityPrefix))
	}
	readings := map[string]time.Duration{}
	err := s.cfg.KV.Scan([]byte(activityPrefix), func(key, value []byte) error {
		if len(value) != 8 {
			return fmt.Errorf("corrupt entry %q", key)
		}
		readings[string(key[len(activityPrefix):])] = time.Duration(binary.BigEndian.Uint64(value))
		return nil
	})
	if err != nil {
		return err
	}
	a := &s.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock, a.started, a.readings = readings[""], readings[""], readings
	delete(readings, "")
	return nil
}

// seesWholeCluster reports whether all replicas are up and all partitions have a leader.
func (s *Service) seesWholeCluster() bool {
	return s.coversReplicas(s.cfg.Cluster.Peers.Live()) && s.allAnswer() == nil
}

// coversReplicas reports whether peers and this broker include every replica.
func (s *Service) coversReplicas(peers []topology.Ordinal) bool {
	c := s.cfg.Cluster
	return !slices.ContainsFunc(c.Leaders.Replicas(), func(o topology.Ordinal) bool {
		return o != c.Self && !slices.Contains(peers, o)
	})
}

// advanceIdleClock updates the readings and then the clock, in the database before memory.
func (s *Service) advanceIdleClock(elapsed time.Duration) error {
	s.mu.RLock()
	for name := range s.groups {
		s.touchGroup(name)
	}
	for _, l := range s.lapsed { // the next poll on the connection rejoins the group
		s.touchGroup(l.Group)
	}
	s.mu.RUnlock()

	a := &s.activity
	a.mu.Lock()
	clock := a.clock + elapsed
	changes := map[string]time.Duration{} // 0 deletes the reading
	for name, reading := range a.readings {
		if clock-reading > s.cfg.GroupRetention {
			changes[name] = 0
		}
	}
	for name := range a.touched {
		if a.readings[name] > clock {
			delete(a.touched, name)
		} else { // a reading ahead of the clock saves an active group a write on every tick
			changes[name] = clock + s.cfg.GroupRetention/20
		}
	}
	a.mu.Unlock()

	keys := append(slices.Collect(maps.Keys(changes)), "")
	changes[""] = clock
	for part := range slices.Chunk(keys, readingsPerUpdate) {
		err := s.cfg.KV.Update(false, func(put func(key, value []byte), del func(key []byte)) {
			for _, name := range part {
				if key := []byte(activityPrefix + name); changes[name] == 0 {
					del(key)
				} else {
					put(key, binary.BigEndian.AppendUint64(nil, uint64(changes[name])))
				}
			}
		})
		if err != nil {
			return fmt.Errorf("save group activity: %w", err)
		}
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock = clock
	maps.Copy(a.readings, changes)
	maps.DeleteFunc(a.readings, func(name string, reading time.Duration) bool { return name == "" || reading == 0 })
	return nil
}

// isIdleGroup reports whether this broker has seen no activity of a group for the retention period.
// After a restart, members first get a session timeout to return: a crash loses the last tick.
func (s *Service) isIdleGroup(name string) bool {
	retention := s.cfg.GroupRetention
	s.mu.RLock()
	defer s.mu.RUnlock()
	a := &s.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	_, touched := a.touched[name]
	return retention > 0 && s.groups[name] == nil && !touched &&
		a.clock-a.readings[name] > retention && a.clock-a.started > min(retention, s.cfg.IdleTimeout)
}

// proposeExpiry deletes the groups with offsets on this broker that all brokers find idle.
func (s *Service) proposeExpiry(ctx context.Context) error {
	stored, err := s.storedByGroup(ctx)
	if err != nil {
		return err
	}
	for groups := range slices.Chunk(s.expirable(slices.Sorted(maps.Keys(stored)), stored), groupsPerCall) {
		for _, remove := range []bool{false, true} {
			if groups, err = s.expireOnPeers(ctx, expireCall{Groups: groups, Delete: remove}); err != nil {
				return err
			}
		}
		if err := s.deleteExpired(ctx, s.expirable(groups, stored), stored); err != nil {
			return err
		}
	}
	return nil
}

// storedByGroup returns the committed offsets on the partitions that this broker leads.
func (s *Service) storedByGroup(ctx context.Context) (map[string][]offsets.GroupOffset, error) {
	list, err := s.positions.List(ctx, "", true)
	stored := map[string][]offsets.GroupOffset{}
	for _, p := range list {
		stored[p.Group] = append(stored[p.Group], p)
	}
	return stored, err
}

// expirable filters groups in place, keeping those that are idle here and have neither a recent
// commit nor an unwritten dead letter.
func (s *Service) expirable(groups []string, stored map[string][]offsets.GroupOffset) []string {
	cutoff := s.cfg.Now().Add(-s.cfg.GroupRetention).UnixMilli()
	needed := func(p offsets.GroupOffset) bool {
		tp := s.positions.Topic(p.Topic)
		if _, err := s.positions.Load(tp, p.Partition); err != nil || p.Timestamp > cutoff {
			return true
		}
		letters, undecided := s.pendingLetters(offsets.RetryQueue{Log: tp.Partition(p.Partition), Group: p.Group})
		return len(letters) > 0 || undecided
	}
	return slices.DeleteFunc(groups, func(name string) bool {
		return !s.isIdleGroup(name) || slices.ContainsFunc(stored[name], needed)
	})
}

// expireOnPeers sends call to all other brokers and returns the groups that all of them agreed on.
func (s *Service) expireOnPeers(ctx context.Context, call expireCall) (agreed []string, err error) {
	if len(call.Groups) == 0 {
		return call.Groups, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.AppendTimeout)
	defer cancel()
	agreed = slices.Clone(call.Groups)
	var asked []topology.Ordinal
	s.each(ctx, s.call(callExpire), call, func(peer topology.Ordinal, response []byte, failed error) {
		var idle []string
		if failed == nil {
			failed = json.Unmarshal(response, &idle)
		}
		if failed != nil {
			err = fmt.Errorf("broker %d: %w", peer, failed)
		}
		asked = append(asked, peer)
		agreed = slices.DeleteFunc(agreed, func(name string) bool { return !slices.Contains(idle, name) })
	})
	if !s.coversReplicas(asked) {
		return nil, err
	}
	return agreed, err
}

func (s *Service) handleExpire(ctx context.Context, _ topology.Ordinal, call expireCall) ([]byte, error) {
	stored, err := s.storedByGroup(ctx)
	if err != nil {
		return nil, err
	}
	groups := s.expirable(call.Groups, stored)
	if call.Delete {
		if err := s.deleteExpired(ctx, groups, stored); err != nil {
			return nil, err
		}
	}
	return json.Marshal(groups)
}

// deleteExpired deletes the offsets, retries and settings of groups from the partitions led here.
func (s *Service) deleteExpired(ctx context.Context, groups []string, stored map[string][]offsets.GroupOffset) error {
	var failed error
	for _, name := range groups {
		if _, err := s.forgetPositions(name, stored[name]); err != nil {
			continue // a member has just joined
		}
		if _, err := s.forgetSettings(ctx, name); err != nil {
			failed = err
		}
		if n := len(stored[name]); n > 0 {
			s.log.Info().Str("group", name).Int("partitions", n).Msg("idle group expired")
		}
	}
	return errors.Join(failed, s.positions.FlushDirty(ctx))
}
