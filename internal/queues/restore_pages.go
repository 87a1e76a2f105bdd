package queues

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// A large ledger is restored in pages. The first resets the queue to its lowest unsettled offset. The
// partition's leader collects the pages in memory, and installs the state with the last one. A restore
// that stops in between therefore skips no job. After any error, the sender starts again.

const (
	// restoreTimeout bounds the call for a page, and how long a leader waits for the next one.
	restoreTimeout = 30 * time.Second
	// maxRestoredBytes is the size of the largest cut.
	maxRestoredBytes = 1 << 30
)

var errMissingPage = fmt.Errorf("%w: the partition's leader lacks the earlier pages of the ledger", topology.ErrUnavailable)

// restoreRequest carries a page to the leader of a partition.
type restoreRequest struct {
	topicRef
	Partition topology.Partition  `json:"partition"`
	Queue     string              `json:"queue"`
	Reset     int64               `json:"reset"`
	Page      manifest.LedgerPage `json:"page"`
}

func (s *Service) importPage(ctx context.Context, d *catalog.Definition, o manifest.Offset) error {
	i := slices.Index(d.Topics, o.Topic)
	if i < 0 {
		return errMissingPage
	}
	sub := &d.Subscriptions[i]
	r := restoreRequest{
		topicRef: topicRef{sub.Topic, sub.ID}, Partition: o.Partition,
		Queue: d.Name, Reset: sub.StartOf(o.Partition).Reset, Page: *o.LedgerPage,
	}
	t, err := s.topic(ctx, r.topicRef)
	if err != nil {
		return err
	}
	_, err = onceAtLeader(ctx, s.peers, s.restore, t, o.Partition, r)
	return err
}

func (ld *Leader) handleRestore(ctx context.Context, r restoreRequest) (none call.None, _ error) {
	t, err := ld.topic(ctx, r.topicRef)
	if err != nil {
		return none, err
	}
	pt, err := ld.open(t, r.Partition)
	if err != nil {
		return none, err
	}
	encoded, err := pt.restores.add(r.Queue, r.Page)
	if encoded == nil {
		return none, err
	}
	state, err := ledger.ParseState(encoded)
	if err != nil {
		return none, err
	}
	rejected := errOutdated
	stored := pt.submit(ctx, r.Queue, func(m *ledger.Machine, q *ledger.Queue) {
		if q != nil && q.Reset == r.Reset {
			rejected = m.Restore(q.Definition, state)
		}
	})
	return none, cmp.Or(stored.wait(ctx), rejected)
}

// restoreBuffers holds the incomplete ledgers of a partition. The zero value is empty.
type restoreBuffers struct {
	mu      sync.Mutex
	byQueue map[string]restoreBuffer
}

type restoreBuffer struct {
	pages   [][]byte
	size    int
	updated time.Time
}

// add returns the ledger if the page is its last, and otherwise nil.
func (rb *restoreBuffers) add(queue string, page manifest.LedgerPage) ([]byte, error) {
	hasValidTotal := page.Total > 0 && page.Total <= maxRestoredBytes
	if !hasValidTotal || page.At < 0 || len(page.Bytes) == 0 || len(page.Bytes) > page.Total-page.At {
		return nil, core.Invalid("ledgerPage: %d bytes at %d of %d; must be a part of at most 1 GiB", len(page.Bytes), page.At, page.Total)
	}
	rb.mu.Lock()
	defer rb.mu.Unlock()
	var b restoreBuffer
	if page.At > 0 {
		b = rb.byQueue[queue]
	}
	if page.At != b.size {
		return nil, errMissingPage
	}
	b = restoreBuffer{pages: append(b.pages, page.Bytes), size: b.size + len(page.Bytes), updated: time.Now()}
	if b.size == page.Total {
		delete(rb.byQueue, queue)
		return bytes.Join(b.pages, nil), nil
	}
	if rb.byQueue == nil {
		rb.byQueue = map[string]restoreBuffer{}
	}
	rb.byQueue[queue] = b
	return nil, nil
}

// expire frees the pages of restores that have stopped.
func (rb *restoreBuffers) expire() {
	rb.mu.Lock()
	defer rb.mu.Unlock()
	maps.DeleteFunc(rb.byQueue, func(_ string, b restoreBuffer) bool { return time.Since(b.updated) > restoreTimeout })
}
