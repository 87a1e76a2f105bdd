package groupstate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// With Config.Retention set, groups without members are deleted:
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

// expireCall returns the groups that the receiver also finds idle.
type expireCall struct {
	Groups []string `json:"groups"`
	Delete bool     `json:"delete,omitempty"`
}

const (
	ticksPerExpiry    = 5    // ticks of the idle clock between searches for idle groups
	readingsPerUpdate = 180  // keeps a database transaction below 64 KiB
	groupsPerCall     = 1000 // in one expireCall
)

// Members is the table of the consumers on this broker.
type Members interface {
	// TouchGroups calls IdleClock.Touch for every group that has members.
	TouchGroups()
	// WhileEmpty runs fn while no consumer can join the group. If the group has members, it returns
	// false instead. fn must not do I/O.
	WhileEmpty(group string, fn func()) bool
	// DeleteOffsets deletes stored in memory, and returns the logs to flush. It fails with
	// topology.ErrConflict if the group has live members.
	DeleteOffsets(group string, stored []offsets.GroupOffset) ([]*offsets.Log, error)
}

// Expirer deletes groups that have been idle for Config.Retention.
type Expirer struct {
	cfg      *Config
	idle     *IdleClock
	settings *Settings
	members  Members
	expire   call.Call[expireCall, []string]
}

// Expirer returns the Expirer of the groups in s, and defines its peer call.
func (s *State) Expirer(members Members) *Expirer {
	ex := &Expirer{cfg: s.Idle.cfg, idle: s.Idle, settings: s.Settings, members: members}
	ex.expire = call.New(ex.cfg.Calls, "consumers/expire", ex.handleExpire).WithTimeout(ex.cfg.AppendTimeout)
	return ex
}

// Run runs the idle clock and deletes idle groups until ctx ends.
func (ex *Expirer) Run(ctx context.Context) {
	for ctx.Err() == nil {
		enabled := ex.retention() > 0
		if err := ex.idle.load(enabled); err != nil {
			ex.cfg.Logger.Error().Err(err).Msg("failed to load group activity; groups will not expire")
			return
		}
		if enabled {
			ex.expireWhileEnabled(ctx)
		} else {
			ex.awaitEnabled(ctx)
		}
	}
}

// maxTick is the longest interval of the idle clock.
const maxTick = 10 * time.Second

// retention returns the period, which can change while the broker runs.
func (ex *Expirer) retention() time.Duration {
	retention, _ := ex.cfg.Retention()
	return retention
}

func (ex *Expirer) awaitEnabled(ctx context.Context) {
	for ex.retention() <= 0 {
		if !wait.Sleep(ctx, maxTick) {
			return
		}
	}
}

func (ex *Expirer) expireWhileEnabled(ctx context.Context) {
	for tick := 1; ctx.Err() == nil; tick++ {
		retention := ex.retention()
		if retention <= 0 {
			return
		}
		interval := min(max(retention/50, 50*time.Millisecond), maxTick)
		var elapsed time.Duration
		if wait.Sleep(ctx, interval) && ex.cfg.Cluster.IsFullyUp() {
			elapsed = interval
		}
		ex.members.TouchGroups()
		err := ex.idle.advance(elapsed, retention) // also saves the last activity at shutdown
		if err == nil && elapsed > 0 && tick%ticksPerExpiry == 0 {
			err = ex.propose(ctx)
		}
		if err != nil && ctx.Err() == nil {
			ex.cfg.Logger.Warn().Err(err).Msg("failed to expire idle groups; will retry")
		}
	}
}

// isIdle reports whether this broker has seen no activity of a group for the retention period.
// After a restart, members first get a session timeout to return: a crash loses the last tick.
func (ex *Expirer) isIdle(name string) (idle bool) {
	ex.members.WhileEmpty(name, func() { idle = ex.idle.hasExpired(name) })
	return idle
}

// propose deletes the groups with offsets on this broker that all brokers find idle.
func (ex *Expirer) propose(ctx context.Context) error {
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
func (ex *Expirer) storedByGroup(ctx context.Context) (map[string][]offsets.GroupOffset, error) {
	list, err := ex.cfg.Store.List(ctx, "")
	stored := map[string][]offsets.GroupOffset{}
	for _, p := range list {
		stored[p.Group] = append(stored[p.Group], p)
	}
	return stored, err
}

// expirable filters groups in place, keeping those that are idle here and have neither a recent
// commit nor an unwritten dead letter.
func (ex *Expirer) expirable(groups []string, stored map[string][]offsets.GroupOffset) []string {
	cutoff := ex.cfg.Now().Add(-ex.retention()).UnixMilli()
	needed := func(p offsets.GroupOffset) bool {
		tp := ex.cfg.Store.Topic(*p.Topic)
		if _, err := ex.cfg.Store.Load(tp, p.Partition); err != nil || p.Timestamp > cutoff {
			return true
		}
		letters, undecided := ex.settings.PendingLetters(offsets.GroupLog{Log: tp.Partition(p.Partition), Group: p.Group})
		return len(letters) > 0 || undecided
	}
	return slices.DeleteFunc(groups, func(name string) bool {
		return !ex.isIdle(name) || slices.ContainsFunc(stored[name], needed)
	})
}

// expireOnPeers sends c to all other brokers and returns the groups that all of them agreed on.
func (ex *Expirer) expireOnPeers(ctx context.Context, c expireCall) (agreed []string, err error) {
	if len(c.Groups) == 0 {
		return c.Groups, nil
	}
	agreed = slices.Clone(c.Groups)
	asked := ex.cfg.Cluster.Peers.Live()
	for _, r := range ex.expire.AtEach(ctx, asked, c) {
		if r.Err != nil {
			err = fmt.Errorf("broker %d: %w", r.Broker, r.Err)
		}
		agreed = slices.DeleteFunc(agreed, func(name string) bool { return !slices.Contains(r.Value, name) })
	}
	if !ex.cfg.Cluster.CoversReplicas(asked) {
		return nil, err
	}
	return agreed, err
}

func (ex *Expirer) handleExpire(ctx context.Context, c expireCall) ([]string, error) {
	stored, err := ex.storedByGroup(ctx)
	if err != nil {
		return nil, err
	}
	groups := ex.expirable(c.Groups, stored)
	if c.Delete {
		if err := ex.deleteExpired(ctx, groups, stored); err != nil {
			return nil, err
		}
	}
	return groups, nil
}

// deleteExpired deletes the offsets, retries and settings of groups from the partitions led here.
func (ex *Expirer) deleteExpired(ctx context.Context, groups []string, stored map[string][]offsets.GroupOffset) error {
	var failed error
	for _, name := range groups {
		if _, err := ex.members.DeleteOffsets(name, stored[name]); err != nil {
			continue // a member has just joined
		}
		if _, err := ex.settings.Delete(ctx, name); err != nil {
			failed = err
		}
		if n := len(stored[name]); n > 0 {
			ex.cfg.Logger.Info().Str("group", name).Int("partitions", n).Msg("idle group expired")
		}
	}
	return errors.Join(failed, ex.cfg.Store.FlushDirty(ctx))
}
