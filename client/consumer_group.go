package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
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
	lookAgain   = time.Second      // between two looks at which brokers there are
	signOfLife  = 12 * time.Second // without a poll, as where one takes long over what it was given, until it registers again
	lifeTick    = 10 * time.Second // between two looks at that; both together are well below leastSessionTimeout
	unreachable = 5 * time.Second  // how long a leader may be out of reach before all is fetched through the servers
)

// run keeps the member in its group, until ctx ends. One that nobody takes records from for long is away until somebody does.
func (k *Consumer) run(ctx context.Context) {
	for k.join(ctx) && k.serve(ctx) {
		select {
		case <-k.back:
		case <-ctx.Done():
			return
		case <-k.ends:
			return
		}
		k.mu.Lock()
		k.away = false
		select {
		case <-k.back: // of a call since
		default:
		}
		k.mu.Unlock()
	}
}

// join registers the member. It reports false when that is over.
func (k *Consumer) join(ctx context.Context) bool {
	var b backoff
	for {
		err := k.register(ctx, anySeed)
		if err == nil {
			return true
		}
		if k.isFatal(err) {
			k.fail(err)
			return false
		}
		k.log.Info("failed to register the consumer; will retry", "error", err)
		if b.wait(ctx, err) != nil {
			return false
		}
	}
}

// serve keeps a source for each broker, until it is over, or reports true when it has left the group.
func (k *Consumer) serve(ctx context.Context) (left bool) {
	var commits sync.WaitGroup
	defer commits.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var committing atomic.Bool
	tick := time.NewTicker(lookAgain)
	defer tick.Stop()
	life := time.NewTicker(lifeTick)
	defer life.Stop()
	defer k.stopSources(nil)
	var missing time.Time // since when some leader is out of reach
	k.lookAround(ctx, &missing)
	for {
		select {
		case <-ctx.Done():
			return false
		case <-k.ends:
			return false
		case <-tick.C:
			if k.isStuck() {
				k.leave(ctx)
				return true
			}
			if k.cfg.Commit == AutoCommit && committing.CompareAndSwap(false, true) {
				commits.Go(func() {
					k.commitOld(ctx)
					committing.Store(false)
				})
			}
			k.lookAround(ctx, &missing)
		case <-life.C:
			if time.Since(k.begun)-time.Duration(k.heard.Load()) < signOfLife {
				continue
			}
			if err := k.register(ctx, anySeed); k.isFatal(err) {
				k.fail(err)
			}
		case at := <-k.rebalance:
			if err := k.lookUpAssignment(ctx, at); err != nil && ctx.Err() == nil {
				k.log.Debug("failed to fetch the assignment", "error", err)
				_ = pause(ctx, metaPause)
				select {
				case k.rebalance <- anySeed:
				default:
				}
			}
		}
	}
}

// isStuck tells whether nobody has taken records for too long. Then the member is away.
func (k *Consumer) isStuck() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.away = !k.taking && time.Since(k.took) > k.cfg.MaxIdle
	return k.away
}

// leave gives up the partitions, and what was fetched of them.
func (k *Consumer) leave(ctx context.Context) {
	k.log.Warn("MaxIdle exceeded; leaving the group until the application requests more records", "allowed", k.cfg.MaxIdle)
	k.stopSources(func(target) bool { return true })
	if err := k.goodbye(ctx); err != nil {
		k.log.Info("failed to notify the group that the consumer left", "error", err)
	}
	k.loseAll()
}

// loseAll tells that no partition is this member's any more.
func (k *Consumer) loseAll() {
	k.mu.Lock()
	lost := k.owned
	k.owned = nil
	k.mu.Unlock()
	if len(lost) > 0 && k.cfg.OnLost != nil {
		k.tell(k.cfg.OnLost, lost)
	}
}

// tell calls a function of the program.
func (k *Consumer) tell(f func([]TopicPartition), list []TopicPartition) {
	defer k.c.callers.enter(k)()
	f(list)
}

// isFatal reports whether retrying after err is pointless.
func (k *Consumer) isFatal(err error) bool {
	return errors.Is(err, ErrInvalid) || errors.Is(err, ErrTooLarge) || errors.Is(err, ErrClosed) || isStatus(err, http.StatusConflict) ||
		errors.Is(err, ErrClusterMismatch) || errors.Is(err, ErrTopicChanged) || isDenied(err)
}

// register makes this a member of its group, at that broker, which tells the others. It changes nothing for one that is known.
func (k *Consumer) register(ctx context.Context, to target) error {
	q := url.Values{"consumerId": {k.cfg.ID}, "group": {k.cfg.Group}, "topic": k.cfg.Topics, "onNewGroup": {"startFromLatest"},
		"idleTimeout": {strconv.FormatInt(k.cfg.SessionTimeout.Milliseconds(), 10)}}
	if k.cfg.StartAt == Earliest {
		q.Set("onNewGroup", "startFromEarliest")
	}
	_, err := k.c.send(ctx, to, &call{method: http.MethodPut, path: "/v1/consumer/register", query: q})
	return err
}

// goodbye ends the membership, wherever that was known.
func (k *Consumer) goodbye(ctx context.Context) error {
	q := url.Values{"consumerId": {k.cfg.ID}, "commit": {"false"}}
	_, err := k.c.send(ctx, anySeed, &call{method: http.MethodPost, path: "/v1/consumer/goodbye", query: q})
	if isStatus(err, http.StatusConflict) {
		return nil // it is no member
	}
	return err
}

// lookAround starts and stops sources as brokers come and go: one for each broker where those that lead something can be reached
// directly, else one through the servers of the configuration.
func (k *Consumer) lookAround(ctx context.Context, missing *time.Time) {
	want, settled := k.wanted(ctx)
	if ctx.Err() != nil {
		return
	}
	k.mu.Lock()
	now := make([]target, 0, len(k.sources))
	for to := range k.sources {
		now = append(now, to)
	}
	k.mu.Unlock()
	switch {
	case settled:
		*missing = time.Time{}
	case len(now) > 0:
		if missing.IsZero() {
			*missing = time.Now()
		}
		if time.Since(*missing) < unreachable {
			return // it may be down, and others lead in a moment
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

// wanted are the sources that there should be. settled tells that no leader is out of reach.
func (k *Consumer) wanted(ctx context.Context) (want []target, settled bool) {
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
	k.lookUpTopics(ctx, len(want) < len(set.ordinals))
	for _, name := range k.cfg.Topics {
		_, t := k.c.leader(name, 0)
		if t == nil {
			continue
		}
		for _, leader := range t.leaders {
			if leader >= 0 && !slices.Contains(want, target(leader)) {
				return through, false
			}
		}
	}
	want = want[:0]
	for _, o := range set.ordinals { // also those that are down: they may come back
		want = append(want, target(o))
	}
	return want, true
}

// lookUpTopics asks for the topics that are not known yet. It waits for that only where it is to: a consumer of hundreds of topics
// need not know who leads them to begin with brokers that all can be reached.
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
	case k.looking.CompareAndSwap(false, true):
		k.c.tasks.start(func(ctx context.Context) {
			k.c.lookUpTopics(ctx, unknown)
			k.looking.Store(false)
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
		if _, err := k.c.askTopic(ctx, at, name); err != nil && !isStatus(err, http.StatusNotFound) {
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

// stopSources stops those that match, or all for good. What they hold is delivered again, but for what was consumed.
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
		s.startOver(ctx)
		cancel()
		k.mu.Lock()
		delete(k.sources, s.to)
		k.mu.Unlock()
	}
}

// lookUpAssignment asks which partitions are this member's now, and tells those who want to know.
func (k *Consumer) lookUpAssignment(ctx context.Context, at target) error {
	a, err := k.c.send(ctx, at, &call{method: http.MethodGet, path: "/v1/groups/" + url.PathEscape(k.cfg.Group)})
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
	if err := json.Unmarshal(a.body, &group); err != nil {
		return err
	}
	owned := []TopicPartition{}
	for _, p := range group.Partitions {
		if p.Owner == k.cfg.ID {
			owned = append(owned, TopicPartition{p.Topic, p.Partition})
		}
	}
	slices.SortFunc(owned, compareTP)
	k.mu.Lock()
	gained, lost := without(owned, k.owned), without(k.owned, owned)
	k.owned = owned
	k.tick++
	for _, tp := range lost {
		if p := k.places[tp]; p != nil {
			p.void = k.tick // whoever has it now begins at the position
		}
	}
	k.mu.Unlock()
	if len(gained) > 0 || len(lost) > 0 {
		k.log.Info("assignment changed", "gained", len(gained), "lost", len(lost), "now", len(owned))
	}
	if len(lost) > 0 && k.cfg.OnLost != nil {
		k.tell(k.cfg.OnLost, lost)
	}
	if len(gained) > 0 && k.cfg.OnAssigned != nil {
		k.tell(k.cfg.OnAssigned, gained)
	}
	return nil
}

func compareTP(a, b TopicPartition) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// without is what of a is not in b; both are sorted.
func without(a, b []TopicPartition) (list []TopicPartition) {
	for _, tp := range a {
		if _, ok := slices.BinarySearchFunc(b, tp, compareTP); !ok {
			list = append(list, tp)
		}
	}
	return list
}
