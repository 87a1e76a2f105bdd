package groupstate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Ledger charges the stored state of groups on this broker to principals:
//
//  1. A request that adds state reserves it first. The whole group is then charged to the request's
//     principal. Nothing else is checked, so an existing group can always be joined and can commit.
//  2. State also appears and disappears with leadership, deletions and acknowledgements. A periodic
//     recount of the offset store picks that up.
//  3. The owner of each group is saved in the local database. If it is lost, the group counts as
//     anonymous until its next registration.
type Ledger struct {
	Offsets, Retries *fair.Pool // in units of Config.MaxOffsets, and in bytes

	cfg     *Config
	fullLog zerolog.Logger

	mu      sync.Mutex // no other lock is acquired under it, except those of the pools
	groups  map[string]*groupAccount
	holders map[string]bool // the principals that may hold a part of a pool
	unsaved map[string]bool // groups whose owner has changed
	changed bool            // a request has asked for more since the last recount
}

type groupAccount struct {
	owner            string
	offsets, retries int64
	counted          time.Time // when it last had state on this broker
}

const (
	// Besides one unit for each partition, these count toward Config.MaxOffsets.
	topicWeight    = 4  // each topic of a group
	settingsWeight = 16 // a group's settings, which every broker caches

	ReasonAllowance = 64                    // a shorter reason of a repeated nack needs no reservation
	RetryBytes      = 256 + ReasonAllowance // estimated memory of a retry, without its reason

	// ownerPrefix and a group's name form the local database key of its owner.
	ownerPrefix = "o/"
	// ownerRetention is how long the owner of a group without state on this broker is kept, in
	// case this broker comes to lead its partitions.
	ownerRetention = 24 * time.Hour
	// recountInterval is the interval of recounts while requests add state.
	recountInterval = time.Second
	// idleRecount is the interval of recounts while no request adds state.
	idleRecount = 30 * time.Second
)

// reserver takes n units of a pool for a principal, or fails.
type reserver func(pool *fair.Pool, principal string, n int64) error

// reserveShare is the reserver of a client's request.
var reserveShare reserver = (*fair.Pool).Reserve

// reserveAny is the reserver of links and restores. Those bring the groups of all principals of their
// source, so they may fill the whole pool.
func reserveAny(pool *fair.Pool, principal string, n int64) error {
	if pool.Used()+n > fair.Bound(pool.Limit()) {
		return pool.Reserve(principal, n) // which counts the rejection
	}
	pool.Charge(principal, n)
	return nil
}

// addOffsets reserves n units of Config.MaxOffsets for a group. With n = 0 it never fails, and only
// assigns a group that has no owner.
func (gl *Ledger) addOffsets(reserve reserver, principal, group string, n int64) error {
	if err := gl.add(reserve, principal, group, n, 0); err != nil {
		return fmt.Errorf("no capacity for more offsets of group %q; delete unused groups, or raise max-group-offsets: %w", group, err)
	}
	return nil
}

// AddTopic reserves a group's offsets on some partitions of a topic, unless it has any there.
func (gl *Ledger) AddTopic(principal, group string, tp *offsets.Topic, partitions int) error {
	return gl.addTopic(reserveShare, principal, group, tp, partitions)
}

// ImportTopic is AddTopic for a link or a restore.
func (gl *Ledger) ImportTopic(group string, tp *offsets.Topic, partitions int) error {
	return gl.addTopic(reserveAny, "", group, tp, partitions)
}

func (gl *Ledger) addTopic(reserve reserver, principal, group string, tp *offsets.Topic, partitions int) error {
	if partitions == 0 || slices.ContainsFunc(tp.Loaded(), func(l *offsets.Log) bool { return l.Has(group) }) {
		return gl.addOffsets(reserve, principal, group, 0)
	}
	return gl.addOffsets(reserve, principal, group, int64(partitions+topicWeight))
}

// AddRetries reserves memory for retries of a group. A group that nacks everything leaves some to the
// principal's other groups.
func (gl *Ledger) AddRetries(principal, group string, bytes int64) error {
	a := gl.account(group)
	if bytes > 0 && gl.Retries.CheckPart(cmp.Or(principal, a.owner), a.retries) != nil {
		return fmt.Errorf("%w: group %q has used its share of their memory; commit, or wait for redeliveries", ErrRetryLimit, group)
	}
	return gl.addRetries(reserveShare, principal, group, bytes)
}

// ImportRetries is AddRetries for a link or a restore.
func (gl *Ledger) ImportRetries(group string, bytes int64) error {
	return gl.addRetries(reserveAny, "", group, bytes)
}

func (gl *Ledger) addRetries(reserve reserver, principal, group string, bytes int64) error {
	if bytes > 0 && gl.add(reserve, principal, group, 0, bytes) != nil {
		return fmt.Errorf("%w in all groups of this principal; commit, or wait for redeliveries", ErrRetryLimit)
	}
	return nil
}

// add reserves either offsets or retries.
func (gl *Ledger) add(reserve reserver, principal, group string, offsets, retries int64) error {
	gl.mu.Lock()
	defer gl.mu.Unlock()
	a := gl.groups[group]
	if a == nil {
		a = &groupAccount{}
	}
	pool, growth, size := gl.Offsets, offsets, a.offsets
	if retries > 0 {
		pool, growth, size = gl.Retries, retries, a.retries
	}
	if growth == 0 && (a.owner != "" || principal == "" || size == 0 && !pool.Allows(principal, 1)) {
		return nil
	}
	if principal == "" {
		principal = a.owner
	}
	gl.changed = true
	if growth > 0 && principal != a.owner {
		growth += size // the next recount credits the previous owner
	}
	if err := reserve(pool, principal, growth); err != nil {
		gl.fullLog.Warn().Err(err).Str("group", group).Str("principal", principal).Msg("consumer group state is at its limit; rejecting new state")
		return err
	}
	if principal != a.owner {
		a.owner, gl.unsaved[group] = principal, true
	}
	a.offsets, a.retries, a.counted = a.offsets+offsets, a.retries+retries, gl.cfg.Now()
	gl.groups[group], gl.holders[principal] = a, true
	return nil
}

// OwnerOf returns the principal that a group is charged to.
func (gl *Ledger) OwnerOf(group string) string { return gl.account(group).owner }

// account returns a copy, which is zero for an unknown group.
func (gl *Ledger) account(group string) groupAccount {
	gl.mu.Lock()
	defer gl.mu.Unlock()
	if a := gl.groups[group]; a != nil {
		return *a
	}
	return groupAccount{}
}

// Run recounts the pools and saves the owners until ctx ends.
func (gl *Ledger) Run(ctx context.Context) {
	if err := gl.Load(); err != nil {
		gl.cfg.Logger.Warn().Err(err).Msg("failed to load the owners of groups; they count as anonymous until they are used")
	}
	for last := (time.Time{}); ctx.Err() == nil; {
		wait.Sleep(ctx, recountInterval)
		gl.mu.Lock()
		changed := gl.changed
		gl.changed = false
		gl.mu.Unlock()
		if changed || time.Since(last) > idleRecount {
			last = time.Now()
			gl.Recount()
		}
		if err := gl.Save(); err != nil {
			gl.fullLog.Warn().Err(err).Msg("failed to save the owners of groups; will retry")
		}
	}
}

// Recount sets both pools to what the offset store holds.
func (gl *Ledger) Recount() {
	began := gl.cfg.Now()
	usage := gl.cfg.Store.Usage()
	gl.mu.Lock()
	defer gl.mu.Unlock()
	for group := range usage {
		if gl.groups[group] == nil {
			gl.groups[group] = &groupAccount{}
		}
	}
	offsets, retries := map[string]int64{}, map[string]int64{}
	for group, a := range gl.groups {
		switch u, stored := usage[group]; {
		case a.counted.After(began): // its latest reservation is newer than usage
		case stored:
			a.offsets, a.retries, a.counted = int64(u.Partitions+u.Topics*topicWeight), int64(u.Retries*RetryBytes+u.ReasonBytes), began
			if u.HasSettings {
				a.offsets += settingsWeight
			}
		case a.owner == "":
			delete(gl.groups, group)
			continue
		case began.Sub(a.counted) > ownerRetention:
			delete(gl.groups, group)
			gl.unsaved[group] = true
			continue
		default:
			a.offsets, a.retries = 0, 0
		}
		offsets[a.owner] += max(1, a.offsets) // the account itself takes memory
		retries[a.owner] += a.retries
		gl.holders[a.owner] = true
	}
	// State from before the limit must not take the reserve from other principals.
	for principal := range gl.holders {
		gl.Offsets.Charge(principal, min(offsets[principal], gl.Offsets.Limit())-gl.Offsets.Held(principal))
		gl.Retries.Charge(principal, min(retries[principal], gl.Retries.Limit())-gl.Retries.Held(principal))
		if offsets[principal] == 0 {
			delete(gl.holders, principal)
		}
	}
}

// Load restores the saved owners of groups.
func (gl *Ledger) Load() error {
	return gl.cfg.KV.Scan([]byte(ownerPrefix), func(key, owner []byte) error {
		gl.mu.Lock()
		defer gl.mu.Unlock()
		if group := string(key[len(ownerPrefix):]); gl.groups[group] == nil {
			gl.groups[group] = &groupAccount{owner: string(owner), counted: gl.cfg.Now()}
		}
		return nil
	})
}

// ownersPerUpdate keeps a database transaction below 64 KiB.
const ownersPerUpdate = 64

// Save stores the owners that have changed.
func (gl *Ledger) Save() error {
	gl.mu.Lock()
	groups := slices.Collect(maps.Keys(gl.unsaved))
	clear(gl.unsaved)
	gl.mu.Unlock()
	for part := range slices.Chunk(groups, ownersPerUpdate) {
		err := gl.cfg.KV.Update(false, func(put func(key, value []byte), del func(key []byte)) {
			for _, group := range part {
				if owner := gl.OwnerOf(group); owner != "" {
					put([]byte(ownerPrefix+group), []byte(owner))
				} else {
					del([]byte(ownerPrefix + group))
				}
			}
		})
		if err != nil {
			gl.mu.Lock()
			defer gl.mu.Unlock()
			for _, group := range groups {
				gl.unsaved[group] = true
			}
			return err
		}
	}
	return nil
}

// ErrRetryLimit matches topology.ErrBusy without its message about memory.
var ErrRetryLimit = fmt.Errorf("too many pending retries%.0w", topology.ErrBusy)
