package links

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// minFetchBytes is Kafka's default limit of a batch. A smaller request would not bound the response.
	minFetchBytes = 1 << 20
	// fetchCopies counts the response, and the batches that the import makes of it.
	fetchCopies = 2
)

// fetchMemory bounds the memory of one link's fetches. A fetch reserves before it is sent, and so also
// while the source has nothing to return. Source brokers therefore get equal shares, and take turns
// only if those would be too small. Links do not share a pool, so a source that hangs delays no other.
type fetchMemory struct {
	limit    int64
	free     *semaphore.Weighted
	reserved atomic.Int64
}

// grant is the reservation and the limits of one fetch.
type grant struct {
	reserved, maxBytes int64
	maxWait            time.Duration
}

func newFetchMemory(limit int64) *fetchMemory {
	return &fetchMemory{limit: limit, free: semaphore.NewWeighted(limit)}
}

// reserve waits for the memory of a fetch from one of several source brokers, until ctx ends. A source
// returns its first batch whatever its size, so the reservation also covers that broker's last response.
func (m *fetchMemory) reserve(ctx context.Context, brokers, lastResponse int) (grant, error) {
	share := m.limit / fetchCopies / int64(max(1, brokers))
	g := grant{maxBytes: min(max(share, minFetchBytes), fetchBytes, m.limit/fetchCopies), maxWait: fetchWait}
	if g.maxBytes > share {
		g.maxWait = fetchWait / 20
	}
	g.reserved = min(m.limit, fetchCopies*max(g.maxBytes, int64(lastResponse)))
	if err := m.free.Acquire(ctx, g.reserved); err != nil {
		return grant{}, err
	}
	m.reserved.Add(g.reserved)
	return g, nil
}

func (m *fetchMemory) release(g grant) {
	m.reserved.Add(-g.reserved)
	m.free.Release(g.reserved)
}
