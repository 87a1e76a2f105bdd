package topics

import (
	"fmt"
	"sort"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// capacity limits the topics and partitions of the cluster, and of each creator. It is safe for
// concurrent use.
//
// The leaders of different names decide independently, and learn of each other's changes only once
// they are written. A leader therefore assumes that every broker has as much in flight as it has
// itself, and delays a change that would not fit then. Concurrent changes can still exceed a limit
// by one change per broker.
type capacity struct {
	cfg                                  *Config
	topicRejections, partitionRejections prometheus.Counter

	mu      sync.Mutex
	live    ledger // the topics in the view
	pending ledger // changes that this broker has decided, until its peers know them
}

// usage is what topics count against the limits.
type usage struct{ topics, partitions int64 }

func (u usage) plus(v usage, times int64) usage {
	return usage{u.topics + times*v.topics, u.partitions + times*v.partitions}
}

func (u usage) less(n int64) usage { return usage{max(0, u.topics-n), max(0, u.partitions-n)} }

// charge is a usage that counts against a creator.
type charge struct {
	creator string
	usage
	overdraft int64 // topics and partitions by which it may exceed each limit
	// imported means that a link or a restore adds it. Those bring the topics of all principals of their
	// source, so only the limits of the whole cluster apply.
	imported bool
}

// chargeOf returns what a change from before to after adds. Either may be nil.
func chargeOf(before, after *topology.Topic) (ch charge) {
	if before != nil {
		ch = charge{creator: before.Creator, usage: usage{-1, -int64(before.Partitions)}}
	}
	if after != nil {
		ch = charge{creator: after.Creator, usage: ch.plus(usage{1, int64(after.Partitions)}, 1), imported: after.Import.Closed()}
	}
	return ch
}

type ledger struct {
	total     usage
	byCreator map[string]usage // no entry is zero
}

func (l *ledger) add(ch charge, times int64) {
	l.total = l.total.plus(ch.usage, times)
	if u := l.byCreator[ch.creator].plus(ch.usage, times); u == (usage{}) {
		delete(l.byCreator, ch.creator)
	} else {
		l.byCreator[ch.creator] = u
	}
}

// errCapacityPending means that a change fits only if changes in flight fail or are accounted for.
var errCapacityPending = fmt.Errorf("%w: concurrent changes may reach the topic or partition limit", topology.ErrUnavailable)

func newCapacity(cfg *Config) *capacity {
	c := &capacity{cfg: cfg, live: ledger{byCreator: map[string]usage{}}, pending: ledger{byCreator: map[string]usage{}}}
	total := func() usage {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.live.total
	}
	partitions := int64(cfg.MaxPartitions)
	if cfg.Authenticated {
		partitions = c.partitionShare()
	}
	c.topicRejections = fair.RegisterMetrics(cfg.Registerer, "topics", int64(cfg.MaxTopics), func() int64 { return total().topics })
	c.partitionRejections = fair.RegisterMetrics(cfg.Registerer, "partitions", partitions, func() int64 { return total().partitions })
	return c
}

// partitionShare returns the fair limit whose reserve ends at MaxPartitions.
func (c *capacity) partitionShare() int64 { return max(1, int64(c.cfg.MaxPartitions)*4/5) }

// replace records a change of the view. Either topic may be nil.
func (c *capacity) replace(before, after *topology.Topic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live.add(chargeOf(before, nil), 1)
	c.live.add(chargeOf(nil, after), 1)
}

// check returns topology.ErrConflict if ch exceeds a limit.
func (c *capacity) check(ch charge) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkLive(ch)
}

func (c *capacity) checkLive(ch charge) error {
	rejections, err := c.exceeded(ch, 0)
	if err != nil {
		rejections.Inc()
		return fmt.Errorf("%w: %w", topology.ErrConflict, err)
	}
	return nil
}

// reserve is check for a change that is about to be written. It may also return errCapacityPending.
// After success the caller must call settle.
func (c *capacity) reserve(ch charge) error {
	brokers := int64(max(c.cfg.Brokers(), 1))
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.checkLive(ch); err != nil {
		return err
	}
	if _, err := c.exceeded(ch, brokers); err != nil {
		return errCapacityPending
	}
	c.pending.add(ch, 1)
	return nil
}

func (c *capacity) settle(ch charge) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending.add(ch, -1)
}

// exceeded describes the limit that ch exceeds if the pending changes count so many times.
func (c *capacity) exceeded(ch charge, pendingTimes int64) (rejections prometheus.Counter, _ error) {
	if ch.partitions <= 0 {
		return nil, nil
	}
	total := c.live.total.plus(c.pending.total, pendingTimes)
	own := c.live.byCreator[ch.creator].plus(c.pending.byCreator[ch.creator], pendingTimes)
	total = total.less(ch.overdraft)
	own = own.less(ch.overdraft)
	maxTopics, maxPartitions := int64(c.cfg.MaxTopics), int64(c.cfg.MaxPartitions)
	shared := c.cfg.Authenticated
	if !shared {
		own.topics = total.topics
	}
	hasCapacity := fair.Allows(maxTopics, total.topics, own.topics, ch.topics)
	if shared && ch.imported {
		hasCapacity = hasCapacity || total.topics+ch.topics <= fair.Bound(maxTopics)
	}
	if !hasCapacity {
		return c.topicRejections, fmt.Errorf("%d topics exist, and the limit is %d", total.topics, maxTopics)
	}
	share, perPrincipal := c.partitionShare(), int64(c.cfg.MaxPrincipalPartitions)
	var limit string
	switch {
	case total.partitions+ch.partitions > maxPartitions:
		limit = fmt.Sprintf("the cluster has %d and may add %d; max-partitions is %d",
			total.partitions, max(0, maxPartitions-total.partitions), maxPartitions)
	case !shared, ch.imported:
	case perPrincipal > 0 && own.partitions+ch.partitions > perPrincipal:
		limit = fmt.Sprintf("the topic's creator has %d and may add %d; max-partitions-per-principal is %d",
			own.partitions, max(0, perPrincipal-own.partitions), perPrincipal)
	case perPrincipal <= share && !fair.Allows(share, total.partitions, own.partitions, ch.partitions):
		allowance := sort.Search(int(ch.partitions), func(n int) bool { return !fair.Allows(share, total.partitions, own.partitions, int64(n)+1) })
		limit = fmt.Sprintf("the topic's creator has %d and may add %d; the rest of max-partitions (%d) is reserved for other principals. "+
			"Raise max-partitions, or set max-partitions-per-principal above %d", own.partitions, allowance, maxPartitions, share)
	}
	if limit == "" {
		return nil, nil
	}
	return c.partitionRejections, topology.WithReason(topology.ReasonPartitionLimit, fmt.Errorf("cannot add %s: %s", units.Count(ch.partitions, "partition"), limit))
}
