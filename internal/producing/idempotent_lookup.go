package producing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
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
		stored := 0
		reused := false
		for _, g := range req.groups {
			if g.stored && len(g.w.records) == len(req.records) { // this partition has the whole request
				g.w.records = req.records
				req.groups = append(req.groups[:0], g)
				return true, req.outcome()
			}
			reused = reused || errors.Is(g.err, core.ErrKeyReused)
			if g.stored {
				stored++
			}
		}
		switch {
		case stored == routed:
			req.groups = req.groups[:routed]
			return true, req.outcome()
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
			g.w.destination = destinationIn(&r.topic, p)
			g.w.records = r.records
			g.known = knownPartitions(&r.topic)
		}
	}
}

// probeGroups records in each group whether it is stored, and returns the first failure.
func (p *Producer) probeGroups(ctx context.Context, req *request) error {
	var all errgroup.Group
	all.SetLimit(maxProbes)
	for i := range req.groups {
		g := &req.groups[i]
		all.Go(func() error {
			records := g.w.records
			g.probe = len(records)
			g.w.records = nil
			p.writeAlone(ctx, req, g)
			g.w.records = records
			return g.err
		})
	}
	return all.Wait()
}
