package producing

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// slowQuorum gives a testCluster disks and a network that take time. An append commits when two of
// three disks have synced it, and can be truncated until then.
type slowQuorum struct {
	w         *testCluster
	sync      time.Duration
	roundTrip time.Duration
	disks     [3]slowDisk

	inFlight  []*uncommitted                     // under w.mu: oldest first
	committed map[topology.LogID]topology.Offset // under w.endsMu: high watermarks
}

// uncommitted is one call of Append.
type uncommitted struct {
	gen       topology.GenerationID
	batches   []placedBatch
	truncated bool // under w.mu
}

// placedBatch is where a batch is in the logs.
type placedBatch struct {
	log        topology.LogID
	base, next topology.Offset
	size       int
}

// slowDisk runs one sync at a time, for all writes that arrived before it began.
type slowDisk struct {
	mu    sync.Mutex
	began time.Time // of the latest sync, which may lie in the future
}

func (d *slowDisk) write(takes time.Duration) {
	d.mu.Lock()
	now := time.Now()
	if ends := d.began.Add(takes); !now.Before(ends) {
		d.began = now
	} else if now.After(d.began) {
		d.began = ends
	}
	ends := d.began.Add(takes)
	d.mu.Unlock()
	time.Sleep(time.Until(ends))
}

// slowDown must be called before the first write.
func (w *testCluster) slowDown(sync, roundTrip time.Duration) {
	w.slow = &slowQuorum{w: w, sync: sync, roundTrip: roundTrip, committed: map[topology.LogID]topology.Offset{}}
}

// add registers batches that have just got their offsets. w.mu must be held.
func (q *slowQuorum) add(gen topology.GenerationID, batches []*data.Append) *uncommitted {
	u := &uncommitted{gen: gen}
	for _, a := range batches {
		h, _ := recordbatch.ParseHeader(a.Batch)
		u.batches = append(u.batches, placedBatch{a.Log, a.Base, h.Next(), len(a.Batch)})
	}
	q.inFlight = append(q.inFlight, u)
	return u
}

// commit waits for a quorum, and returns the outcome of u.
func (q *slowQuorum) commit(leader topology.Ordinal, u *uncommitted) error {
	acks := make(chan struct{}, len(q.disks))
	for i := range q.disks {
		oneWay := q.roundTrip / 2
		if i == int(leader) {
			oneWay = 0
		}
		go func() {
			time.Sleep(oneWay)
			q.disks[i].write(q.sync)
			time.Sleep(oneWay)
			acks <- struct{}{}
		}()
	}
	<-acks
	<-acks
	q.w.mu.Lock()
	defer q.w.mu.Unlock()
	if u.truncated {
		return fmt.Errorf("append: %w", topology.ErrGenerationClosed)
	}
	for _, earlier := range slices.Clone(q.inFlight[:slices.Index(q.inFlight, u)+1]) {
		if earlier.gen.Start == u.gen.Start {
			q.markCommitted(earlier)
		}
	}
	return nil
}

// markCommitted moves the high watermarks over u. w.mu must be held.
func (q *slowQuorum) markCommitted(u *uncommitted) {
	q.inFlight = slices.DeleteFunc(q.inFlight, func(o *uncommitted) bool { return o == u })
	q.w.endsMu.Lock()
	defer q.w.endsMu.Unlock()
	for _, b := range u.batches {
		q.committed[b.log] = max(q.committed[b.log], b.next)
	}
}

// truncate removes a random number of the latest appends of gen from the logs. w.mu must be held.
func (q *slowQuorum) truncate(gen topology.GenerationID) {
	w := q.w
	for i := len(q.inFlight) - 1; i >= 0; i-- {
		u := q.inFlight[i]
		if u.gen != gen {
			continue
		}
		if w.rng.IntN(4) == 0 {
			return
		}
		u.truncated = true
		q.inFlight = slices.Delete(q.inFlight, i, i+1)
		for _, b := range slices.Backward(u.batches) {
			w.logs[b.log] = w.logs[b.log][:len(w.logs[b.log])-b.size]
			w.endsMu.Lock()
			w.ends[b.log] = b.base
			w.endsMu.Unlock()
			for _, n := range w.nodes {
				n.co.OnTruncated(b.log, b.base)
			}
		}
	}
}
