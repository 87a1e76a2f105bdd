package producing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"golang.org/x/sync/errgroup"
)

// maxProbes limits the concurrent probes of one findStored.
const maxProbes = 32

var errRekeyed = fmt.Errorf("%w: records were stored under this idempotency key, but cannot be matched to the request, "+
	"because the schema of its keys has changed or is unavailable", topology.ErrOutcomeUnknown)

// findStored looks for an earlier attempt of a request that has a Rejection or UnstableKeys. It
// writes nothing. If it returns true, the groups of req have the locations of all records. If it
// returns false without an error, the request may be written.
func (p *Producer) findStored(ctx context.Context, req *request) (bool, error) {
	if req.in.Rejection == nil && !req.in.UnstableKeys {
		return false, nil
	}
	unstable := req.in.UnstableKeys && !req.in.HasPartition
	for _, partitions := range append(p.earlierCounts(req), req.topic.Partitions) {
		req.routeFor(partitions)
		routed := len(req.groups)
		if unstable {
			req.addOtherPartitions(partitions)
		}
		err := p.probeGroups(ctx, req)
		stored, reused := 0, false
		for i, g := range req.groups {
			if g.stored && len(g.w.records) == len(req.records) {
				req.groups[0], req.groups = req.groups[i], req.groups[:1]
				req.groups[0].w.records, stored, routed = req.records, 1, 1
				break
			}
			if reused = reused || errors.Is(g.failed, core.ErrKeyReused); g.stored {
				stored++
			}
		}
		switch {
		case stored == routed:
			for i := range req.groups[:routed] {
				req.stamp(&req.groups[i], req.groups[i].earlier.Time)
			}
			req.groups, req.duplicate = req.groups[:routed], true
			return true, nil
		case reused && unstable && !req.in.SameKey:
			return false, errRekeyed // the key schema is part of the fingerprint
		case reused:
			return false, core.ErrKeyReused
		case stored > 0 && (err != nil || req.in.Rejection != nil):
			return false, errPartial(cmp.Or(err, req.in.Rejection))
		case stored > 0 || err != nil:
			return false, err
		}
	}
	return false, req.in.Rejection
}

// addOtherPartitions adds a group with all records for each of the first n partitions that has none.
func (r *request) addOtherPartitions(n int) {
	routed := len(r.groups)
	for p := range topology.Partition(n) {
		if _, has := slices.BinarySearchFunc(r.groups[:routed], p, func(g partitionGroup, p topology.Partition) int {
			return cmp.Compare(g.w.log.Partition, p)
		}); !has {
			g := r.addGroup()
			g.w.destination, g.w.records = destinationIn(&r.topic, p), r.records
		}
	}
}

// probeGroups records in each group whether it is stored, and returns the first failure.
func (p *Producer) probeGroups(ctx context.Context, req *request) error {
	var all errgroup.Group
	all.SetLimit(maxProbes)
	for i := range req.groups {
		g := &req.groups[i]
		iw := req.idempotentWrite(g)
		iw.probe, iw.records = len(iw.records), nil
		all.Go(func() error {
			res, err := p.writeAtLeader(ctx, iw, req.deadline)
			g.stored, g.earlier, g.failed = res.duplicate, dedup.Entry{Base: res.base, Version: res.version, Time: res.time}, err
			return err
		})
	}
	return all.Wait()
}
