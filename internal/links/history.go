package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A source that returns from a volume snapshot has its old cluster ID, but a standby must not follow
// it back (M6). One partition may be all that shows it, so the whole link decides:
//
//  1. A rollback breaks every connection, after which each mirror compares its last record. It
//     is frozen until a check of the link, begun after that comparison, has passed. Between two
//     fetches, watch notices the outage.
//  2. A check fails on any sign: a mirror has diverged, or the source never had a topic or partition.
//  3. It also waits for the mirrors that have yet to compare, unless another one has stayed connected.
//
// A frozen mirror keeps its start and its ledgers, but appends if its own comparison has passed:
// ledgers and committed offsets refer only to the records that it already has.
//
// Nothing is stored. A diverged mirror does not change, so its next leader finds the same sign.

const (
	comparePatience = 30 * time.Second // how long mirrors that cannot compare hold up the others
	compareWait     = 5 * time.Second  // of one sync, or one copy of progress

	// watchInterval is less than it takes to stop, restore and start a source.
	watchInterval = 200 * time.Millisecond
)

var errUncompared = errors.New("the source has not shown that it still has all that was mirrored")

// history is what the standby partitions of one broker show about the source.
type history struct {
	Sign       string          `json:"sign,omitempty"`
	Uncompared map[string]bool `json:"uncompared,omitempty"` // by topic
	Connected  bool            `json:"connected,omitempty"`  // a mirror is thawed, or has waited long enough
}

// isFrozen reports whether m may do nothing but append. l.mu must be held.
func (l *link) isFrozen(m *mirror) bool {
	isCleared := m.verified && m.compared.Before(l.cleared)
	return l.Jobs && m.topic.Import.Jobs && !isCleared
}

// watch probes a source broker while no fetch is in flight, as during a slow write or a pause for the
// rate limit. Its mirrors would otherwise stay thawed through an outage, and the next fetch would
// reconnect without an error.
func (l *link) watch(ctx context.Context, broker int32, w *worker) {
	for l.Jobs && wait.Sleep(ctx, watchInterval) {
		if w.isPolling.Load() || len(l.mirrorsToWatch(broker)) == 0 {
			continue
		}
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{} // nil would list all
		probeCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		_, err := req.RequestWith(probeCtx, l.src.Client.Broker(int(broker)))
		cancel()
		if err == nil {
			continue
		}
		for _, m := range l.mirrorsToWatch(broker) {
			l.mu.Lock()
			m.verified = false
			m.lost = time.Now()
			m.blockedSince = time.Time{}
			l.mu.Unlock()
		}
	}
}

// mirrorsToWatch returns the mirrors of a source broker that have compared, or may be about to.
func (l *link) mirrorsToWatch(broker int32) (mirrors []*mirror) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.mirrors {
		if m.broker == broker && (m.verified || m.fetching) {
			mirrors = append(mirrors, m)
		}
	}
	return mirrors
}

func (l *link) localHistory(ranges call.Ranges) history {
	h := history{Uncompared: map[string]bool{}}
	topics := l.s.topicsOf(l.Name)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range topics {
		h.Sign = cmp.Or(h.Sign, l.topicSigns[t.ID])
		for p := range topology.Partition(t.Partitions) {
			switch m := l.mirrors[t.Log(p)]; {
			case !t.Import.IsStandby() || !ranges.Contains(t.PartitionToken(p)):
			case m == nil || l.mayCompare(m):
				h.Uncompared[t.Name] = true
			case errors.As(m.problem, new(divergence)):
				h.Sign = fmt.Sprintf("%s/%d: %v", t.Name, p, m.problem)
			case m.verified:
				hasWaited := time.Since(m.compared) > comparePatience
				h.Connected = h.Connected || hasWaited || !l.isFrozen(m)
			}
		}
	}
	return h
}

// mayCompare reports whether m has yet to show a sign or its absence. l.mu must be held.
func (l *link) mayCompare(m *mirror) bool {
	isDenied := errors.Is(m.problem, kerr.TopicAuthorizationFailed)
	isAbandoned := m.missing && !(l.followsDeletionOf(l.leader(m).View) && l.Topics.Match(m.topic.Name))
	return !m.verified && !m.failed && !isDenied && !isAbandoned
}

// checkHistory performs steps 2 and 3. It does not wait for the topics that the source has deleted.
func (l *link) checkHistory(ctx context.Context, deleted []topology.Topic) error {
	if !l.Jobs {
		return nil
	}
	began := time.Now()
	openBefore := l.countOpening()
	brokers, unread := l.s.collect(ctx, statusRequest{History: true})
	all := history{Uncompared: map[string]bool{}}
	for _, b := range brokers {
		h := b[l.Name].History
		all.Sign = cmp.Or(all.Sign, h.Sign)
		maps.Copy(all.Uncompared, h.Uncompared)
		all.Connected = all.Connected || h.Connected
	}
	for _, t := range deleted {
		delete(all.Uncompared, t.Name)
	}
	openAfter := l.countOpening()

	l.mu.Lock()
	defer l.mu.Unlock()
	if all.Sign != "" && l.sign == "" {
		l.log.Error().Str("sign", all.Sign).Msg("link copies only records, because its source went back in time")
		l.openAtSign = openBefore
	}
	l.openAtSign = min(l.openAtSign, openAfter) // open topics can be deleted
	hasOpenedSince := openAfter > l.openAtSign
	if all.Sign != "" || !hasOpenedSince { // a failover may have opened the one topic with the sign
		l.sign = all.Sign
	}
	if l.sign != "" {
		for _, m := range l.mirrors {
			m.compared = time.Now() // freezes it, even if an earlier check has yet to pass
		}
		return fmt.Errorf("the source went back in time (%s); only new records and topics are copied: "+
			"fail over all topics, or accept the rollback: delete that mirror, or restart this cluster if the topic is open", l.sign)
	}
	isPartial := unread != nil || len(all.Uncompared) > 0
	if isPartial && !all.Connected {
		return errUncompared
	}
	l.cleared = wait.Later(l.cleared, began)
	return nil
}

// countOpening counts the link's topics that no longer follow the source.
func (l *link) countOpening() (count int) {
	for _, t := range l.s.topicsOf(l.Name) {
		if t.Import.State != topology.ImportFollowing {
			count++
		}
	}
	return count
}

// awaitComparisons repeats check while it returns errUncompared, for up to compareWait.
func awaitComparisons(ctx context.Context, check func() error) error {
	for began := time.Now(); ; {
		err := check()
		if err != errUncompared || time.Since(began) > compareWait || !wait.Sleep(ctx, retryDelay) {
			return err
		}
	}
}
