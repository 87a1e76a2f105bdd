package queues

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/dispatch"
)

// Lease implements core.QueueLeases.
func (ld *Leader) Lease(ctx context.Context, c core.Caller, r *core.LeaseRequest) (release func(), _ error) {
	if err := ld.check(r.Queue); err != nil {
		return nil, err
	}
	r.Clamp(ld.cfg.Reads.Limits)
	defer ld.seen.enter(c, r.Queue, r.Holder.Worker)()
	ctx = core.WithCaller(ctx, c)
	member := rotatingMember{r.Queue, r.RotatingMember}
	if member.ID != "" {
		r.Wait = ld.rotations.beginFetch(member, r.Wait)
	}
	waiter := dispatch.Waiter{Principal: c.Principal, Jobs: r.MaxRecords, Draining: c.Draining}
	deadline := time.Now().Add(r.Wait)
	staged := ld.stage(ctx, r.Queue, r.Holder, r.Settlements)
	r.Settled = true
	var woken dispatch.Wakeup
	for {
		changed := ld.cfg.Cluster.Changed()
		memory, err := ld.reserve(ctx)
		if err != nil {
			staged.store(ctx)
			woken.Done(false)
			return nil, err
		}
		tk := &take{leader: ld, caller: c, queue: r.Queue, holder: r.Holder, lease: r.Lease, lacks: r.Lacks, push: r.Push, records: r.MaxRecords, bytes: memory.ResponseBytes(r.MaxBytes)}
		sources, failed := tk.fromAll(ctx, r.Partitions, staged)
		staged = nil
		memory.Resize(batchBytes(r.Partitions))
		woken.Done(len(tk.leased) > 0)
		if member.ID != "" && len(tk.leased) > 0 {
			ld.hurryOthers(member)
		}
		if len(tk.leased) > 0 || failed || !time.Now().Before(deadline) {
			return memory.Release, nil
		}
		var ok bool
		woken, ok = ld.dispatcher.Wait(ctx, waiter, sources, deadline, changed)
		leadersChanged := isClosed(changed) && ctx.Err() == nil
		if !ok && !leadersChanged {
			return func() {}, nil
		}
	}
}

// fromAll leases records of the given partitions. It returns the sources at which to wait for more, and
// whether a partition has an error. It outlasts ctx, so that the caller learns of every lease.
func (tk *take) fromAll(ctx context.Context, partitions []core.PartitionLease, staged stagedSettlements) (sources []dispatch.Source, failed bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), call.Timeout)
	defer cancel()
	visits, sources := tk.planVisits(ctx, partitions)
	if len(staged) > 0 {
		preferCurrentTurn(visits)
	}
	rejected := map[uuid.UUID]error{}
	taken := map[uuid.UUID]int{}
	heads := map[uuid.UUID]int64{}
	for _, v := range visits {
		if v.Err = rejected[v.TopicID]; v.Err != nil {
			continue
		}
		wanted := tk.records
		tk.from(ctx, v.topic, v.feed, v.PartitionLease)
		taken[v.TopicID] += wanted - tk.records
		heads[v.TopicID] = max(heads[v.TopicID], headOf(*v.PartitionLease))
		if errors.Is(v.Err, errScanning) || errors.Is(v.Err, errNotStored) || errors.Is(v.Err, errMoving) {
			v.Err = nil // the dispatcher goes on
		} else if errors.Is(v.Err, topology.ErrUnknownGroup) {
			rejected[v.TopicID] = v.Err
		}
	}
	for _, source := range sources {
		tk.leader.dispatcher.Served(source.Key, taken[source.TopicID], heads[source.TopicID])
	}
	staged.store(ctx)
	tk.finish(ctx)
	return sources, slices.ContainsFunc(partitions, func(l core.PartitionLease) bool { return l.Err != nil })
}

// partitionVisit is a requested partition that this broker leads.
type partitionVisit struct {
	*core.PartitionLease
	topic *topology.Topic
	feed  *feed
}

// planVisits returns the partitions that this broker leads, in the order in which to serve them, and the
// sources of their topics. It sets the errors of the other partitions.
func (tk *take) planVisits(ctx context.Context, partitions []core.PartitionLease) (visits []partitionVisit, sources []dispatch.Source) {
	ld := tk.leader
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
			if t, l.Err = ld.topic(ctx, topicRef{TopicID: l.TopicID}); l.Err != nil {
				continue
			}
			routes, f = ld.feeds.get(t, tk.queue)
			source := dispatch.Source{Key: dispatchKey(tk.queue, t), Leader: ld.cfg.Self}
			if !slices.Contains(sources, source) {
				sources = append(sources, source)
			}
		}
		switch {
		case l.Partition < 0 || int(l.Partition) >= t.Partitions:
			l.Err = topology.ErrUnknownTopic
		case routes.of[l.Partition] != ld.cfg.Self:
			l.Err = topology.ErrNotLeader
		case f.wasPassedOver(l.Partition):
			visits = slices.Insert(visits, 0, partitionVisit{l, t, f})
		default:
			visits = append(visits, partitionVisit{l, t, f})
		}
	}
	return visits, sources
}

// preferCurrentTurn moves the partition to the front whose turn it is in the first visit's topic. Busy
// members then stay at one partition for a moment, and one append stores their acks and leases.
func preferCurrentTurn(visits []partitionVisit) {
	if len(visits) == 0 {
		return
	}
	f := visits[0].feed
	marked := f.marked(true)
	if len(marked) == 0 {
		return
	}
	i := slices.IndexFunc(visits, func(v partitionVisit) bool { return v.feed == f && v.Partition == marked[0] })
	if i > 0 {
		visits[0], visits[i] = visits[i], visits[0]
	}
}
