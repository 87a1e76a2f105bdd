package consuming

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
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

// expirer deletes groups that have been idle for Config.GroupRetention.
type expirer struct {
	*env
	idle       *idleClock
	settings   *settingsStore
	members    *membership
	redelivery *redelivery
	admin      *Admin
}

// run runs the idle clock and deletes idle groups until ctx ends.
func (ex *expirer) run(ctx context.Context) {
	if err := ex.idle.load(); err != nil {
		ex.log.Error().Err(err).Msg("failed to load group activity; groups will not expire")
		return
	}
	if ex.cfg.GroupRetention <= 0 {
		return
	}
	interval := min(max(ex.cfg.GroupRetention/50, 50*time.Millisecond), 10*time.Second)
	for tick := 1; ctx.Err() == nil; tick++ {
		var elapsed time.Duration
		if wait.Sleep(ctx, interval) && ex.cluster.isFullyUp() {
			elapsed = interval
		}
		ex.members.touchGroups()
		err := ex.idle.advance(elapsed) // also saves the last activity at shutdown
		if err == nil && elapsed > 0 && tick%ticksPerExpiry == 0 {
			err = ex.propose(ctx)
		}
		if err != nil && ctx.Err() == nil {
			ex.log.Warn().Err(err).Msg("failed to expire idle groups; will retry")
		}
	}
}

// isIdle reports whether this broker has seen no activity of a group for the retention period.
// After a restart, members first get a session timeout to return: a crash loses the last tick.
func (ex *expirer) isIdle(name string) bool {
	g, unlock := ex.members.lockGroup(name)
	defer unlock()
	return g == nil && ex.idle.hasExpired(name)
}

// propose deletes the groups with offsets on this broker that all brokers find idle.
func (ex *expirer) propose(ctx context.Context) error {
	stored, err := ex.storedByGroup(ctx)
	if err != nil {
		return err
	}
	for groups := range slices.Chunk(ex.expirable(slices.Sorted(maps.Keys(stored)), stored), groupsPerCall) {
		for _, remove := range []bool{false, true} {
			if groups, err = ex.expireOnPeers(ctx, expireCall{Groups: groups, Delete: remove}); err != nil {
				return err
			}
		}
		if err := ex.deleteExpired(ctx, ex.expirable(groups, stored), stored); err != nil {
			return err
		}
	}
	return nil
}

// storedByGroup returns the committed offsets on the partitions that this broker leads.
func (ex *expirer) storedByGroup(ctx context.Context) (map[string][]offsets.GroupOffset, error) {
	list, err := ex.store.List(ctx, "", true)
	stored := map[string][]offsets.GroupOffset{}
	for _, p := range list {
		stored[p.Group] = append(stored[p.Group], p)
	}
	return stored, err
}

// expirable filters groups in place, keeping those that are idle here and have neither a recent
// commit nor an unwritten dead letter.
func (ex *expirer) expirable(groups []string, stored map[string][]offsets.GroupOffset) []string {
	cutoff := ex.cfg.Now().Add(-ex.cfg.GroupRetention).UnixMilli()
	needed := func(p offsets.GroupOffset) bool {
		tp := ex.store.Topic(*p.Topic)
		if _, err := ex.store.Load(tp, p.Partition); err != nil || p.Timestamp > cutoff {
			return true
		}
		letters, undecided := ex.redelivery.pendingLetters(offsets.RetryQueue{Log: tp.Partition(p.Partition), Group: p.Group})
		return len(letters) > 0 || undecided
	}
	return slices.DeleteFunc(groups, func(name string) bool {
		return !ex.isIdle(name) || slices.ContainsFunc(stored[name], needed)
	})
}

// expireOnPeers sends call to all other brokers and returns the groups that all of them agreed on.
func (ex *expirer) expireOnPeers(ctx context.Context, call expireCall) (agreed []string, err error) {
	if len(call.Groups) == 0 {
		return call.Groups, nil
	}
	ctx, cancel := context.WithTimeout(ctx, ex.cfg.AppendTimeout)
	defer cancel()
	agreed = slices.Clone(call.Groups)
	var asked []topology.Ordinal
	ex.cluster.broadcast(ctx, ex.cluster.call(callExpire), call, func(peer topology.Ordinal, response []byte, failed error) {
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
	if !ex.cluster.coversReplicas(asked) {
		return nil, err
	}
	return agreed, err
}

func (ex *expirer) handleExpire(ctx context.Context, _ topology.Ordinal, call expireCall) ([]byte, error) {
	stored, err := ex.storedByGroup(ctx)
	if err != nil {
		return nil, err
	}
	groups := ex.expirable(call.Groups, stored)
	if call.Delete {
		if err := ex.deleteExpired(ctx, groups, stored); err != nil {
			return nil, err
		}
	}
	return json.Marshal(groups)
}

// deleteExpired deletes the offsets, retries and settings of groups from the partitions led here.
func (ex *expirer) deleteExpired(ctx context.Context, groups []string, stored map[string][]offsets.GroupOffset) error {
	var failed error
	for _, name := range groups {
		if _, err := ex.admin.deleteOffsets(name, stored[name]); err != nil {
			continue // a member has just joined
		}
		if _, err := ex.settings.delete(ctx, name); err != nil {
			failed = err
		}
		if n := len(stored[name]); n > 0 {
			ex.log.Info().Str("group", name).Int("partitions", n).Msg("idle group expired")
		}
	}
	return errors.Join(failed, ex.store.FlushDirty(ctx))
}
