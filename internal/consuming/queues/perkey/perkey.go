// Package perkey caps the running jobs of each record key in a partition (Q13). The jobs of one key are
// a tenant.
//
// Two mechanisms work together:
//
//  1. Counts knows how many entries of each tenant are ready and running. A ledger delivers only the ready
//     entries that Pick returns. This alone enforces the cap.
//  2. Lanes keep a large tenant from filling the ledger with entries that cannot run. Once a tenant has
//     enough ready entries, its further jobs join one of 256 lanes. The ledger treats a lane as a key in key
//     order (Q6): only its first job has an entry, so the scan passes the others and reaches the next tenant.
//
// One lane per permitted job would need no counts. But a tenant's few jobs could then share a lane, a retry
// would use up a place while nothing runs, and the cap could never change.
package perkey

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// lanes must allow the highest cap. It is part of the stored format.
	lanes = 256
	// minIndependent is how many ready jobs a tenant may have outside its lanes, if its cap is lower.
	minIndependent = 64
)

// Place returns the tenant and the lane of a record that has a key. Neither is 0. Ledgers store both, and
// find a lane's next job by calling Place again, so its results must never change.
//
// A job delays the later ones of its lane. Only jobs with the same delay headers therefore share one,
// because those fall due in the order of their offsets.
func Place(r *recordbatch.Record) (tenant, lane uint64) {
	h := fnv.New64a()
	_, _ = h.Write(r.Key) // never fails
	tenant = max(h.Sum64(), 1)

	// Neighbors get different lanes. The rotation spreads a tenant that has every nth offset.
	const golden = 0x9e3779b97f4a7c15
	offset := uint64(r.Offset)
	rotation := (offset / lanes * golden) >> 56
	suffix := binary.BigEndian.AppendUint64(make([]byte, 0, 64), tenant)
	suffix = append(suffix, byte((offset+rotation)%lanes))
	for _, header := range r.Headers {
		if header.Key == topology.HeaderDelay || header.Key == topology.HeaderDeliverAt {
			suffix = append(suffix, header.Key...)
			suffix = append(suffix, header.Value...)
		}
	}
	_, _ = h.Write(suffix)
	return tenant, max(h.Sum64(), 1)
}

// Counts counts the entries of each tenant. It ignores the tenant 0, which has no cap. The zero value is
// ready for use.
type Counts struct {
	byTenant map[uint64]count
	limit    int // for which blocked was computed
	blocked  int // the sum of count.blocked
}

type count struct{ ready, running int32 }

// free returns how many more jobs may start.
func (n count) free(limit int) int { return max(0, limit-int(n.running)) }

// blocked returns how many ready jobs may not start.
func (n count) blocked(limit int) int { return max(0, int(n.ready)-n.free(limit)) }

// AddReady changes the number of a tenant's ready entries.
func (c *Counts) AddReady(tenant uint64, delta int32) { c.add(tenant, count{ready: delta}) }

// AddRunning changes the number of a tenant's leased and held entries.
func (c *Counts) AddRunning(tenant uint64, delta int32) { c.add(tenant, count{running: delta}) }

func (c *Counts) add(tenant uint64, delta count) {
	if tenant == 0 {
		return
	}
	before := c.byTenant[tenant]
	after := count{ready: before.ready + delta.ready, running: before.running + delta.running}
	c.blocked += after.blocked(c.limit) - before.blocked(c.limit)
	if after == (count{}) {
		delete(c.byTenant, tenant)
		return
	}
	if c.byTenant == nil {
		c.byTenant = map[uint64]count{}
	}
	c.byTenant[tenant] = after
}

// Blocked returns how many ready entries must wait because of the cap limit, which is 0 for none.
func (c *Counts) Blocked(limit int) int {
	if limit == 0 {
		return 0
	}
	if limit != c.limit {
		c.limit = limit
		c.blocked = 0
		for _, n := range c.byTenant {
			c.blocked += n.blocked(limit)
		}
	}
	return c.blocked
}

// IsWaiting reports whether a ready entry of a tenant waits for one of its jobs to end.
func (c *Counts) IsWaiting(tenant uint64, limit int) bool {
	return c.byTenant[tenant].blocked(limit) > 0
}

// IsSmall reports whether a tenant's next ready job may stay out of its lane, if that is empty.
func (c *Counts) IsSmall(tenant uint64, limit int) bool {
	return tenant != 0 && int(c.byTenant[tenant].ready) < max(limit, minIndependent)
}

// Entry is a job that Counts has counted.
type Entry interface{ TenantID() uint64 }

// Pick returns the first entries that may start together, up to want. ready must be all ready entries.
// The result may share its memory.
func Pick[E Entry](c *Counts, limit int, ready []E, want int) []E {
	blocked := c.Blocked(limit)
	want = min(want, len(ready)-blocked)
	if blocked == 0 {
		return ready[:want]
	}
	picked := make([]E, 0, want)
	started := map[uint64]int{}
	var full uint64 // the last tenant that was at its cap, which saves lookups in a long run of its entries
	for _, e := range ready {
		if len(picked) == want {
			break
		}
		tenant := e.TenantID()
		switch {
		case tenant == 0:
			picked = append(picked, e)
		case tenant == full:
		case started[tenant] < c.byTenant[tenant].free(limit):
			started[tenant]++
			picked = append(picked, e)
		default:
			full = tenant
		}
	}
	return picked
}
