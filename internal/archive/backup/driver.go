package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// driverToken selects the broker that takes the cuts. Two drivers may overlap; their cuts are valid.
var driverToken = token.OfString("backup")

// warnAfter is longer than the failures during an election last.
const warnAfter = 10 * time.Second

// driver takes the cuts of the cluster.
type driver struct {
	cfg     *Config
	calls   calls
	leader  *leader
	status  *status
	auditor *auditor
	demand  *demand

	newest atomic.Pointer[cut.Cut] // nil if there is none, or it is not loaded

	// Only run uses the remaining fields.
	clock   steadyClock
	synced  bool  // newest is known to be the newest cut in the store
	epoch   int64 // of the claim, when that was so
	checked bool  // this process took newest
	repack  bool  // the next cut must have no parent
}

// Leader implements call.Led.
func (d *driver) Leader() (topology.Ordinal, error) { return d.cfg.Cluster.Leader(driverToken) }

func (d *driver) leads() bool {
	_, err := d.cfg.Cluster.Lead(driverToken)
	return err == nil
}

// run takes a cut in every interval, and on demand, while this broker is the driver.
func (d *driver) run(ctx context.Context) {
	backoff := wait.Backoff{Min: min(4*retryInterval, d.cfg.Interval), Max: d.cfg.Interval}
	var warnAt time.Time // when a failure is worth a warning; zero after a cut
	for ctx.Err() == nil {
		if changed := d.cfg.Cluster.Changed(); !d.leads() {
			d.synced, warnAt = false, time.Time{}
			d.newest.Store(nil)
			_, _ = d.auditor.offer(nil) // without a cut there is nothing to vouch for
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		began, before, wanted := time.Now(), d.newest.Load(), d.demand.begin()
		t, err := d.take(ctx)
		if ctx.Err() != nil {
			return
		}
		if d.report(ctx, t, err); wanted {
			d.demand.end(d.verify(ctx, t, err))
		}
		next := began.Add(d.cfg.Interval)
		if err != nil {
			if warnAt = cmp.Or(warnAt, began.Add(warnAfter)); time.Now().After(warnAt) {
				warnAt = time.Now().Add(time.Minute)
				d.cfg.Logger.Warn().Err(err).Msg("failed to take a backup cut; retrying")
			}
			sleepUntil(ctx, time.Now().Add(backoff.NextWithin()), d.demand.wake)
			continue
		}
		warnAt = time.Time{}
		if backoff.Reset(); t.Inconsistent != "" {
			d.cfg.Logger.Warn().Str("reason", t.Inconsistent).Msg("a backup cut may hold part of a transaction")
			if before == nil || before.Inconsistent == "" { // the cause may be gone
				next = time.Now().Add(backoff.NextWithin())
			}
		}
		sleepUntil(ctx, next, d.demand.wake)
	}
}

// report publishes the result of an attempt.
func (d *driver) report(ctx context.Context, t *taken, err error) {
	var newest time.Time
	outcome, problem := "inconsistent", ""
	if err == nil {
		var vouched bool
		if vouched, err = d.auditor.offer(t); vouched {
			d.status.vouch(t)
			err = nil
		}
		newest = t.Time
		d.status.metrics.cutBytes.Set(float64(t.info.Bytes))
	}
	if err != nil {
		outcome, problem = "failed", err.Error()
	} else if t.info.Consistent {
		outcome = "consistent"
	}
	d.status.metrics.cuts.WithLabelValues(outcome).Inc()
	d.status.attempted(newest, problem)
	d.status.publish(ctx)
}

// verify returns the result of an attempt for Create.
func (d *driver) verify(ctx context.Context, t *taken, err error) (cut.Info, error) {
	if err != nil {
		return cut.Info{}, err
	}
	if t.Inconsistent != "" {
		return cut.Info{}, fmt.Errorf("the cut may hold part of a transaction: %s", t.Inconsistent)
	}
	return t.info, d.auditor.audit(ctx)
}

// take takes one cut. After a failure it lists the store first, so that commits are not paused while
// the store is down.
func (d *driver) take(ctx context.Context) (_ *taken, err error) {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.cutTimeout())
	defer cancel()
	if epoch := d.cfg.Claim.Epoch(); !d.synced || epoch != d.epoch {
		if err := archive.Owned(ctx, d.cfg.Claim, func() error { return d.sync(ctx) }); err != nil {
			return nil, err
		}
		d.epoch = epoch
	}
	d.synced = false
	t, parent := &taken{began: d.cfg.Uptime()}, d.newest.Load()
	t.Cut = &cut.Cut{Cluster: d.cfg.cluster(), Time: d.nextTime(parent)}
	repairs := d.auditor.takeRepairs()
	d.repack = d.repack || repairs.packs
	if parent == nil || d.repack || t.Time.Sub(parent.Time) > d.cfg.retention()/2 { // it could expire before t is written (A14)
		parent = new(cut.Cut)
	}
	t.Parent = parent.Time
	if err := d.capture(ctx, t.Cut, parent, repairs.objects); err != nil {
		return nil, err
	}
	if t.info, err = cut.Write(ctx, d.cfg.Store, t.Cut); err != nil {
		return nil, err
	}
	d.newest.Store(t.Cut)
	d.synced, d.checked, d.repack = true, true, false
	return t, nil
}

// nextTime returns the time of a cut that begins now. It is later than the newest cut and the last
// attempt, whichever clock is wrong, so that the order of the cuts is the true one (A21).
func (d *driver) nextTime(newest *cut.Cut) time.Time {
	now := d.clock.now().Truncate(time.Millisecond)
	at := now
	if newest != nil && !at.After(newest.Time) {
		at = newest.Time.Add(time.Millisecond)
	}
	if s := d.leader.current.Load(); s != nil && s.supersedes(at, d.cfg.cutTimeout()) {
		at = s.at.Add(time.Millisecond)
	}
	if ahead := at.Sub(now); ahead > time.Minute {
		d.status.warnings.Warn().Stringer("ahead", ahead).Msg("the clock is behind the newest backup cut; new cuts are dated just after that one")
	}
	return at
}

// sync loads the newest cut of the store, which another driver may have written.
func (d *driver) sync(ctx context.Context) error {
	cuts, err := cut.ListOf(ctx, d.cfg.Store, d.cfg.cluster())
	if err != nil {
		return err
	}
	if len(cuts) == 0 {
		d.newest.Store(nil)
		return nil
	}
	info := cuts[len(cuts)-1]
	d.status.attempted(info.Time, d.status.get().Error)
	if c := d.newest.Load(); c != nil && c.Time.Equal(info.Time) {
		return nil
	}
	c, err := cut.Load(ctx, d.cfg.Store, info.Key)
	if errors.Is(err, cut.ErrDamaged) || errors.Is(err, objectstore.ErrNotFound) {
		d.cfg.Logger.Error().Err(err).Msg("the newest backup cut is unusable; the next one will not depend on it")
		err = nil
	}
	d.newest.Store(c)
	d.checked = false
	return err
}

// capture runs the five steps and fills c.
func (d *driver) capture(ctx context.Context, c, parent *cut.Cut, missing []missingOffset) error {
	leaders, err := leadersOf(d.cfg.Ring.Generations())
	if err != nil {
		return err
	}
	inventories, err := each(leaders, func(broker topology.Ordinal) (inv inventory, _ error) {
		encoded, err := d.calls.prepare.At(ctx, broker, prepareRequest{c.Time, leaders[broker]})
		if err == nil {
			err = cut.Unmarshal(encoded, &inv)
		}
		return inv, err
	})
	if err := cmp.Or(err, checkInventories(inventories)); err != nil {
		return err
	}
	step := func(next call.Call[time.Time, string]) error {
		reasons, err := each(leaders, func(broker topology.Ordinal) (string, error) { return next.At(ctx, broker, c.Time) })
		for broker, reason := range reasons {
			if reason != "" && c.Inconsistent == "" {
				c.Inconsistent = fmt.Sprintf("broker %d: %s", broker, reason)
			}
		}
		return err
	}
	for _, next := range []call.Call[time.Time, string]{d.calls.pause, d.calls.offsets, d.calls.ends} { // in this order (A11)
		if err = step(next); err != nil {
			break
		}
	}
	if err := cmp.Or(err, step(d.calls.resume)); err != nil {
		return err
	}
	// A record's schema was registered before the record was written.
	if err := d.cfg.Describe(ctx, &c.Document); err != nil {
		return err
	}
	parts, err := each(leaders, func(broker topology.Ordinal) (part, error) {
		return d.pack(ctx, broker, c.Time, parent, inventories[broker].Logs, missing)
	})
	assemble(c, parts)
	if defaults, confirmed := d.cfg.TopicDefaults(); confirmed {
		c.Retention = &cut.Retention{MS: *defaults.RetentionMS, Bytes: *defaults.RetentionBytes, BackupMS: d.cfg.retention().Milliseconds()}
	}
	c.Level = d.cfg.FeatureLevel() // last, because it may have risen during the cut
	return err
}

// leadersOf groups generations by their leaders. It fails unless they cover the ring.
func leadersOf(generations []topology.Generation) (map[topology.Ordinal][]topology.GenerationID, error) {
	leaders := map[topology.Ordinal][]topology.GenerationID{}
	covered := len(generations) > 0
	for i, g := range generations {
		covered = covered && g.End == generations[(i+1)%len(generations)].Start
		leaders[g.Leader] = append(leaders[g.Leader], g.ID())
	}
	if !covered {
		return nil, fmt.Errorf("%w: some ranges have no leader", topology.ErrUnavailable)
	}
	return leaders, nil
}

// each runs a function for all leaders at once. It returns the results without an error, and one error.
func each[T any](leaders map[topology.Ordinal][]topology.GenerationID, run func(topology.Ordinal) (T, error)) (results map[topology.Ordinal]T, failed error) {
	results = map[topology.Ordinal]T{}
	for _, r := range call.Each(slices.Sorted(maps.Keys(leaders)), run) {
		if r.Err == nil {
			results[r.Broker] = r.Value
		} else if failed == nil {
			failed = fmt.Errorf("broker %d: %w", r.Broker, r.Err)
		}
	}
	return results, failed
}

// checkInventories fails if a leader has not learned of a partition yet, and would leave it out (A13).
// A partition that is created later can only get records from a leader that knows it.
func checkInventories(inventories map[topology.Ordinal]inventory) error {
	known := map[topology.LogID]bool{}
	for _, inv := range inventories {
		for _, log := range inv.Logs {
			known[log] = true
		}
	}
	for _, inv := range inventories {
		for topic, partitions := range inv.Partitions {
			for p := range topology.Partition(partitions) {
				if log := (topology.LogID{Topic: topic, Partition: p}); !known[log] {
					return fmt.Errorf("%w: the leader of log %s does not know it yet", topology.ErrUnavailable, log)
				}
			}
		}
	}
	return nil
}

// pack runs step 5 on a broker that leads the given logs.
func (d *driver) pack(ctx context.Context, broker topology.Ordinal, at time.Time, parent *cut.Cut, logs []topology.LogID, missing []missingOffset) (p part, err error) {
	var previous []cut.Log
	for _, id := range logs {
		if l := parent.Log(id); l.End > 0 {
			previous = append(previous, l)
		}
	}
	cut.Sort(previous)
	r := packRequest{Time: at, Check: !d.checked, Missing: missing}
	if r.Previous, err = cut.Marshal(previous); err == nil {
		_, err = d.calls.pack.At(ctx, broker, r)
	}
	var encoded []byte
	for err == nil && encoded == nil {
		encoded, err = d.fetchResult(ctx, broker, at)
	}
	if err == nil {
		err = cut.Unmarshal(encoded, &p)
	}
	return p, err
}

// fetchResult returns a broker's encoded part, or nil if it is still uploading.
func (d *driver) fetchResult(ctx context.Context, broker topology.Ordinal, at time.Time) (encoded []byte, _ error) {
	for {
		page, err := d.calls.page.At(ctx, broker, pageRequest{Time: at, At: uint(len(encoded))})
		if err != nil || page.Total == 0 {
			return nil, err
		}
		encoded = slices.Grow(encoded, page.Total-len(encoded))
		encoded = append(encoded, page.Bytes...)
		if len(encoded) >= page.Total {
			return encoded, nil
		}
	}
}

// assemble adds the brokers' parts to c. It drops the logs and offsets of topics that c lacks.
func assemble(c *cut.Cut, parts map[topology.Ordinal]part) {
	var all part
	for _, p := range parts {
		all.Topics, all.Settings = append(all.Topics, p.Topics...), append(all.Settings, p.Settings...)
		all.Offsets, all.Logs, all.Omitted = append(all.Offsets, p.Offsets...), append(all.Logs, p.Logs...), append(all.Omitted, p.Omitted...)
		all.Retired = append(all.Retired, p.Retired...)
	}
	byID := map[string]manifest.Topic{}
	for _, t := range all.Topics {
		byID[t.ID] = t
	}
	for _, id := range all.Omitted {
		delete(byID, id.String())
	}
	topicOf := func(id uuid.UUID) manifest.Topic { return byID[id.String()] }
	c.Document.Topics = slices.SortedFunc(maps.Values(byID), func(a, b manifest.Topic) int { return cmp.Compare(a.Name, b.Name) })
	c.Logs = slices.DeleteFunc(all.Logs, func(l cut.Log) bool { return topicOf(l.Topic).Name == "" })
	cut.Sort(c.Logs)
	c.Retired = slices.DeleteFunc(all.Retired, func(id string) bool { return byID[id].Name == "" })
	slices.Sort(c.Retired)

	groups := map[groupTopic]manifest.Group{}
	for _, g := range all.Settings {
		key := groupTopic{Group: g.Name, Kafka: g.Kafka}
		if g.Queue != nil {
			key.Queue = g.Queue.ID
		}
		groups[key] = g
	}
	for _, list := range all.Offsets {
		key, topic := groupTopic{Group: list.Group, Kafka: list.Kafka, Queue: list.Queue}, topicOf(list.Topic)
		g := groups[key]
		if list.Queue != uuid.Nil && g.Queue == nil { // the queue was deleted during the cut
			continue
		}
		for _, o := range list.Offsets {
			if o.Topic = topic.Name; int(o.Partition) < topic.Partitions { // Kafka groups may commit any partition
				g.Name, g.Kafka, g.Offsets = list.Group, list.Kafka, append(g.Offsets, o)
				groups[key] = g
			}
		}
	}
	c.Document.Groups = slices.SortedFunc(maps.Values(groups), func(a, b manifest.Group) int { return cmp.Compare(a.Name, b.Name) })
	for _, g := range c.Document.Groups {
		slices.SortFunc(g.Offsets, func(a, b manifest.Offset) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})
	}
}
