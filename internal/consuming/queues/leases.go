package queues

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Lease implements core.QueueLeases.
func (s *Service) Lease(ctx context.Context, c core.Caller, r *core.LeaseRequest) (release func(), _ error) {
	if err := s.check(r.Queue); err != nil {
		return nil, err
	}
	r.Clamp(s.cfg.Reads.Limits)
	ctx = core.WithCaller(ctx, c)
	member := rotatingMember{r.Queue, r.RotatingMember}
	if member.ID != "" {
		r.Wait = s.rotations.beginFetch(member, r.Wait)
	}
	woken, deadline := notWoken, time.Now().Add(r.Wait)
	for {
		changed := s.cfg.Cluster.Changed()
		memory, err := s.reserve(ctx)
		if err != nil {
			woken.done(false)
			return nil, err
		}
		tk := &take{s: s, caller: c, queue: r.Queue, holder: r.Holder, lease: r.Lease, lacks: r.Lacks, push: r.Push, records: r.MaxRecords, bytes: memory.ResponseBytes(r.MaxBytes)}
		keys, failed := tk.fromAll(ctx, r.Partitions)
		memory.Resize(batchBytes(r.Partitions))
		woken.done(len(tk.leased) > 0)
		if member.ID != "" && len(tk.leased) > 0 {
			s.hurryOthers(member)
		}
		if len(tk.leased) > 0 || failed || !time.Now().Before(deadline) {
			return memory.Release, nil
		}
		var ok bool
		if woken, ok = s.wait(ctx, c, keys, deadline, changed); !ok && (!isClosed(changed) || ctx.Err() != nil) {
			return func() {}, nil
		}
	}
}

// fromAll leases records of the given partitions. It returns the lines in which to wait for more, and
// whether a partition has an error. It outlasts ctx, so that the caller learns of every lease.
func (tk *take) fromAll(ctx context.Context, partitions []core.PartitionLease) (keys []lineKey, failed bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), call.Timeout)
	defer cancel()
	visits, keys := tk.planVisits(ctx, partitions)
	rejected := map[uuid.UUID]error{}
	for _, v := range visits {
		if v.Err = rejected[v.TopicID]; v.Err != nil {
			continue
		}
		tk.from(ctx, v.topic, v.feed, v.PartitionLease)
		if errors.Is(v.Err, errScanning) || errors.Is(v.Err, errNotStored) {
			v.Err = nil // the line's pump goes on
		} else if errors.Is(v.Err, topology.ErrUnknownGroup) {
			rejected[v.TopicID] = v.Err
		}
	}
	_, _ = tk.finish(ctx) // it sets the error of each partition
	return keys, slices.ContainsFunc(partitions, func(l core.PartitionLease) bool { return l.Err != nil })
}

// partitionVisit is a requested partition that this broker leads.
type partitionVisit struct {
	*core.PartitionLease
	topic *topology.Topic
	feed  *feed
}

// planVisits returns the partitions that this broker leads, in the order in which to serve them, and the
// lines of their topics. It sets the errors of the other partitions.
func (tk *take) planVisits(ctx context.Context, partitions []core.PartitionLease) (visits []partitionVisit, keys []lineKey) {
	s := tk.s
	first := rand.IntN(1 << 30)
	var t *topology.Topic
	var routes *routes
	var f *feed
	for i := range partitions {
		l := &partitions[(first+i)%len(partitions)]
		if l.Err != nil {
			continue
		}
		l.Batches, l.Runs = nil, nil
		if t == nil || t.ID != l.TopicID {
			if t, l.Err = s.topic(ctx, topicRef{TopicID: l.TopicID}); l.Err != nil {
				continue
			}
			routes, f = s.feeds.get(t, tk.queue)
			if key := (lineKey{tk.queue, topicRef{t.Name, t.ID}, s.cfg.Self}); !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
		}
		switch {
		case l.Partition < 0 || int(l.Partition) >= t.Partitions:
			l.Err = topology.ErrUnknownTopic
		case routes.of[l.Partition] != s.cfg.Self:
			l.Err = topology.ErrNotLeader
		case f.wasPassedOver(l.Partition):
			visits = slices.Insert(visits, 0, partitionVisit{l, t, f})
		default:
			visits = append(visits, partitionVisit{l, t, f})
		}
	}
	return visits, keys
}

// SettleOffsets implements core.QueueLeases.
func (s *Service) SettleOffsets(ctx context.Context, _ core.Caller, queue string, holder core.LeaseHolder, partitions []core.PartitionSettlement) {
	ctx, cancel := context.WithTimeout(ctx, call.Timeout)
	defer cancel()
	var lookup core.PartitionLookup
	changes, applied := make([]pending, len(partitions)), make([]bool, len(partitions))
	for i := range partitions {
		p := &partitions[i]
		if p.Err == nil {
			p.Err = s.check(queue)
		}
		var t *topology.Topic
		if p.Err == nil {
			t, p.Err = s.topic(ctx, topicRef{TopicID: p.TopicID})
		}
		if p.Err == nil {
			p.Err = lookup.Resolve(ctx, s.cfg.Topics, t, p.Partition)
		}
		if p.Err == nil {
			changes[i] = s.submitTo(ctx, t, p.Partition, queue, func(_ *ledger.Machine, q *ledger.Queue) {
				applied[i] = q == nil && len(p.Runs) == 0 || q != nil && q.SettleRuns(holder, p.Runs, p.Close)
			})
		}
	}
	for i, change := range changes {
		if p := &partitions[i]; change != nil {
			if p.Err = change.wait(ctx); p.Err == nil && !applied[i] {
				p.Err = core.ErrLeaseLost
			}
		}
	}
}
