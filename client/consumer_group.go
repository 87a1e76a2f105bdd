package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	sourceCheckInterval = time.Second     // between checks of the broker list
	directRouteGrace    = 5 * time.Second // until an unreachable leader makes all polls go through the seeds
)

// run maintains the group membership until ctx ends. A member that exceeds MaxIdle leaves, and
// rejoins when the application asks for records again.
func (k *Consumer) run(ctx context.Context) {
	for k.join(ctx) && k.serve(ctx) {
		select {
		case <-k.rejoin:
		case <-ctx.Done():
			return
		case <-k.done:
			return
		}
		k.mu.Lock()
		k.idle = false
		select {
		case <-k.rejoin: // discard a signal that was sent meanwhile
		default:
		}
		k.mu.Unlock()
	}
}

// join registers the member, with retries. It reports false if ctx ends or the failure is
// permanent.
func (k *Consumer) join(ctx context.Context) bool {
	var b backoff
	down := outage{log: k.importantLog()}
	for {
		err := k.applyStartTime(ctx)
		if err == nil {
			err = k.register(ctx, anySeed)
		}
		if err == nil {
			return true
		}
		if k.isFatal(err) {
			k.fail(err)
			return false
		}
		k.log.Info("failed to register the consumer; will retry", "error", err)
		down.failed(err)
		if b.wait(ctx, err) != nil {
			return false
		}
	}
}

// serve runs the sources, heartbeats and automatic commits until the consumer stops. It reports
// true if the member left the group because it exceeded MaxIdle.
func (k *Consumer) serve(ctx context.Context) (left bool) {
	var commits sync.WaitGroup
	defer commits.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var committing atomic.Bool
	ticker := time.NewTicker(sourceCheckInterval)
	defer ticker.Stop()
	var heartbeats sync.WaitGroup
	defer heartbeats.Wait()
	alive, stopHeartbeats := context.WithCancel(ctx)
	defer stopHeartbeats()
	heartbeats.Go(func() { k.keepAlive(alive) })
	heartbeats.Go(func() { k.keepReporting(alive) })
	defer k.stopSources(nil)
	var missing time.Time // when a leader became unreachable
	k.updateSources(ctx, &missing)
	for {
		select {
		case <-ctx.Done():
			return false
		case <-k.done:
			return false
		case <-ticker.C:
			if k.exceededMaxIdle() {
				stopHeartbeats()
				heartbeats.Wait() // a heartbeat would register the member again
				k.leave(ctx)
				return true
			}
			if k.sinceResponse() > k.cfg.SessionTimeout-2*sourceCheckInterval {
				k.discardAll() // other members are about to take over
			}
			if k.cfg.Commit == AutoCommit && committing.CompareAndSwap(false, true) {
				commits.Go(func() {
					k.commitOld(ctx)
					committing.Store(false)
				})
			}
			k.updateSources(ctx, &missing)
		case at := <-k.rebalance:
			if err := k.lookUpAssignment(ctx, at); err != nil && ctx.Err() == nil {
				k.log.Debug("failed to fetch the assignment", "error", err)
				_ = pause(ctx, minRefreshInterval)
				trySend(k.rebalance, anySeed)
			}
		}
	}
}

// exceededMaxIdle reports whether the application has not asked for records within MaxIdle, and
// sets k.idle accordingly.
func (k *Consumer) exceededMaxIdle() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.idle = !k.receiving && time.Since(k.lastReceive) > k.cfg.MaxIdle
	return k.idle
}

// leave gives up the member's partitions and drops their prefetched records.
func (k *Consumer) leave(ctx context.Context) {
	k.log.Warn("MaxIdle exceeded; leaving the group until the application requests more records", "allowed", k.cfg.MaxIdle)
	k.stopSources(func(target) bool { return true })
	if err := k.goodbye(ctx); err != nil {
		k.log.Info("failed to notify the group that the consumer left", "error", err)
	}
	k.loseAll()
}

// loseAll clears the assignment and calls OnLost.
func (k *Consumer) loseAll() {
	k.mu.Lock()
	lost := k.owned
	k.owned = nil
	k.mu.Unlock()
	k.notify(k.cfg.OnLost, lost)
}

// notify runs an application callback.
func (k *Consumer) notify(f func([]TopicPartition), list []TopicPartition) {
	if f != nil && len(list) > 0 {
		defer k.c.callbacks.enter(k)()
		f(list)
	}
}

// isFatal reports whether retrying after err is pointless.
func (k *Consumer) isFatal(err error) bool {
	return errors.Is(err, ErrInvalid) || errors.Is(err, ErrTooLarge) || errors.Is(err, ErrClosed) || isStatus(err, http.StatusConflict) ||
		errors.Is(err, ErrClusterMismatch) || errors.Is(err, ErrTopicChanged) || isDenied(err)
}

// registerCall states the start and the ack mode, so that they do not depend on a broker's defaults.
func (cfg *ConsumerConfig) registerCall() *call {
	from := "earliest"
	if cfg.StartAt == Latest && cfg.StartTime.IsZero() {
		from = "latest"
	}
	query := url.Values{
		"consumerId":  {cfg.ID},
		"group":       {cfg.Group},
		"topic":       cfg.Topics,
		"from":        {from},
		"idleTimeout": {strconv.FormatInt(cfg.SessionTimeout.Milliseconds(), 10)},
	}
	return &call{method: http.MethodPut, path: "/v1/consumer/register", query: query, retried: true}
}

// register joins the group at the given broker, which notifies the others. For a known member it
// acts as a heartbeat.
func (k *Consumer) register(ctx context.Context, to target) error {
	res, err := k.c.send(ctx, to, k.cfg.registerCall())
	if err != nil {
		return err
	}
	k.noteResponse()
	if k.hasHandler() && k.c.cfg.Logger == nil { // a Logger gets all warnings
		for _, warning := range res.header.Values("Skein-Warning") { // such as for a misspelled topic
			k.importantLog().Warn("broker warning", "warning", warning)
		}
	}
	return nil
}

// goodbye removes the member from its group on all brokers.
func (k *Consumer) goodbye(ctx context.Context) error {
	q := url.Values{"consumerId": {k.cfg.ID}, "commit": {"false"}}
	_, err := k.c.send(ctx, anySeed, &call{method: http.MethodPost, path: "/v1/consumer/goodbye", query: q})
	if isStatus(err, http.StatusConflict) {
		return nil // already removed
	}
	return err
}

// updateSources starts and stops sources as brokers come and go. There is one per broker if all
// leaders are directly reachable, and otherwise a single one through the seeds.
func (k *Consumer) updateSources(ctx context.Context, missing *time.Time) {
	want, settled := k.wantedSources(ctx)
	if ctx.Err() != nil {
		return
	}
	k.mu.Lock()
	now := slices.Collect(maps.Keys(k.sources))
	k.mu.Unlock()
	switch {
	case settled:
		*missing = time.Time{}
	case len(now) > 0:
		if missing.IsZero() {
			*missing = time.Now()
		}
		if time.Since(*missing) < directRouteGrace {
			return // the leader may be down, and about to be replaced
		}
	}
	if len(want) == 0 {
		return
	}
	k.stopSources(func(to target) bool { return !slices.Contains(want, to) })
	for _, to := range want {
		k.startSource(ctx, to)
	}
}

// wantedSources returns the targets that should have a source. settled reports whether every leader
// is reachable.
func (k *Consumer) wantedSources(ctx context.Context) (want []target, settled bool) {
	through := []target{anySeed}
	if k.c.cfg.Via == Through {
		return through, true
	}
	set, err := k.c.brokers(ctx)
	if err != nil {
		return nil, false
	}
	for _, o := range set.ordinals {
		if k.c.route(ctx, o) != anySeed {
			want = append(want, target(o))
		}
	}
	if len(want) == 0 {
		return through, false
	}
	anyDown := len(want) < len(set.ordinals)
	k.lookUpTopics(ctx, anyDown)
	for _, name := range k.cfg.Topics {
		_, t := k.c.leader(name, 0)
		if t == nil {
			continue
		}
		for _, leader := range t.leaders {
			isUnreachable := leader >= 0 && !slices.Contains(want, target(leader))
			mayBeDown := leader < 0 && anyDown // brokers name no leader that they cannot reach
			if isUnreachable || mayBeDown {
				return through, false
			}
		}
	}
	want = want[:0]
	for _, o := range set.ordinals { // include brokers that are down, since they may return
		want = append(want, target(o))
	}
	return want, true
}

// lookUpTopics looks up the subscribed topics that are not cached, in the background unless wait is
// set. If all brokers are reachable, a consumer of hundreds of topics can start without knowing
// their leaders.
func (k *Consumer) lookUpTopics(ctx context.Context, wait bool) {
	var unknown []string
	for _, name := range k.cfg.Topics {
		if _, t := k.c.leader(name, 0); t == nil {
			unknown = append(unknown, name)
		}
	}
	switch {
	case len(unknown) == 0:
	case wait:
		k.c.lookUpTopics(ctx, unknown)
	case k.lookingUp.CompareAndSwap(false, true):
		k.c.tasks.start(func(ctx context.Context) {
			k.c.lookUpTopics(ctx, unknown)
			k.lookingUp.Store(false)
		})
	}
}

// verifyTopics checks for re-created topics: in the background, or with Config.PinTopics at the
// given broker before it returns.
func (k *Consumer) verifyTopics(ctx context.Context, at target) error {
	if !k.c.cfg.PinTopics {
		k.lookUpTopics(ctx, false)
		k.c.refresh()
		return nil
	}
	for _, name := range k.cfg.Topics {
		if _, err := k.c.fetchTopic(ctx, at, name); err != nil && !isStatus(err, http.StatusNotFound) {
			return err
		}
	}
	return nil
}

func (k *Consumer) startSource(ctx context.Context, to target) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sources[to] != nil {
		return
	}
	s := newSource(k, to)
	ctx, s.cancel = context.WithCancel(ctx)
	k.sources[to] = s
	go s.run(ctx)
}

// stopSources stops the sources that match, and their unprocessed records are redelivered. If match
// is nil, it stops all sources but keeps their state for the final commit.
func (k *Consumer) stopSources(match func(target) bool) {
	var list []*source
	k.mu.Lock()
	for to, s := range k.sources {
		if match == nil || match(to) {
			list = append(list, s)
			s.cancel()
		}
	}
	k.mu.Unlock()
	for _, s := range list {
		<-s.done
		if match == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), k.c.cfg.RequestTimeout)
		s.reset(ctx)
		cancel()
		k.mu.Lock()
		delete(k.sources, s.to)
		k.mu.Unlock()
	}
}

func (k *Consumer) groupPath() string { return "/v1/groups/" + url.PathEscape(k.cfg.Group) }

// lookUpAssignment fetches the member's assignment, and calls OnLost and OnAssigned with the
// changes.
func (k *Consumer) lookUpAssignment(ctx context.Context, at target) error {
	res, err := k.c.send(ctx, at, &call{method: http.MethodGet, path: k.groupPath(), retried: true})
	if err != nil {
		return err
	}
	var group struct {
		Partitions []struct {
			Topic     string
			Partition int32
			Owner     string
		}
	}
	if err := json.Unmarshal(res.body, &group); err != nil {
		return err
	}
	owned := []TopicPartition{}
	for _, p := range group.Partitions {
		if p.Owner == k.cfg.ID {
			owned = append(owned, TopicPartition{p.Topic, p.Partition})
		}
	}
	slices.SortFunc(owned, compareTP)
	losesSome := len(without(k.Assignment(), owned)) > 0
	if losesSome && k.cfg.OnLost != nil && k.cfg.Commit == AutoCommit {
		soon, cancel := context.WithTimeout(ctx, heartbeatInterval)
		_ = k.commitProcessed(soon, nil) // the last chance; after a failure they are redelivered
		cancel()
	}
	k.mu.Lock()
	gained, lost := without(owned, k.owned), without(k.owned, owned)
	k.owned = owned
	k.pollSeq++
	k.ownedSeq = k.pollSeq
	for _, tp := range lost {
		p := k.partitions[tp]
		if p != nil && k.cfg.OnLost != nil { // the application may discard the records that it holds
			(&commitTarget{partition: p, response: p.response}).abandon()
		}
	}
	for _, again := range k.retryTargets(retryReturned) {
		if k.cfg.OnLost != nil && again.isPending() && slices.Contains(lost, again.partition.TopicPartition) {
			again.abandon()
		}
	}
	for _, p := range k.partitions { // a partition can come and go between two lookups
		if !k.owns(p) {
			k.giveUp(p)
		}
	}
	k.mu.Unlock()
	if len(gained) > 0 || len(lost) > 0 {
		k.log.Info("assignment changed", "gained", len(gained), "lost", len(lost), "now", len(owned))
	}
	k.notify(k.cfg.OnLost, lost)
	k.notify(k.cfg.OnAssigned, gained)
	return nil
}

func compareTP(a, b TopicPartition) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// without returns the elements of a that are not in b. Both are sorted.
func without(a, b []TopicPartition) []TopicPartition {
	return slices.DeleteFunc(slices.Clone(a), func(tp TopicPartition) bool {
		_, found := slices.BinarySearchFunc(b, tp, compareTP)
		return found
	})
}
