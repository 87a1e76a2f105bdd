package topics

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// writer executes requests on the leader of a name (change.go), and commits them in batches.
type writer struct {
	cfg      *Config
	changes  *prometheus.CounterVec
	index    *index
	placer   *placer
	capacity *capacity
	dropper  *dropper
	view     *view
	syncer   *syncer
}

// maxBatch limits the changes in one write to the log.
const maxBatch = 128

// capacityPause is how long a change waits for others to settle their reservations.
const capacityPause = 20 * time.Millisecond

// decider returns the record to write for a topic name, or nil for no change. live is the current
// topic of that name, or nil.
type decider func(live *topology.Topic) (*topology.Topic, error)

// pendingChange is one change of a batch. live and err are valid once done is closed.
type pendingChange struct {
	name   string
	decide decider
	done   chan struct{}
	charge charge // reserved in writer.capacity, or zero
	live   *entry
	err    error

	overdraft int64 // see charge
}

// change runs decide on top of all earlier changes, writes its record, notifies the peers and
// returns the topic that then has the name. The caller that gets the partition's lock also commits
// the changes that are waiting for it, so they share one replicated write.
func (w *writer) change(ctx context.Context, name string, decide decider) (*entry, error) {
	return w.changeBeyondLimits(ctx, name, 0, decide)
}

// changeBeyondLimits is like change, but may exceed the limits on topics and partitions by overdraft.
func (w *writer) changeBeyondLimits(ctx context.Context, name string, overdraft int64, decide decider) (*entry, error) {
	for {
		live, err := w.changeOnce(ctx, name, overdraft, decide)
		if !errors.Is(err, errCapacityPending) || !wait.Sleep(ctx, capacityPause) {
			return live, err
		}
	}
}

func (w *writer) changeOnce(ctx context.Context, name string, overdraft int64, decide decider) (*entry, error) {
	p := w.view.partitionOf(name)
	ch := &pendingChange{name: name, decide: decide, overdraft: overdraft, done: make(chan struct{})}
	select {
	case p.sem <- struct{}{}:
		batch, written := w.commitBatch(ctx, p, ch)
		p.unlock()
		w.dropper.dropPending()
		w.syncer.broadcast(ctx, written)
		for _, member := range batch {
			w.capacity.settle(member.charge)
			close(member.done)
		}
	case p.waiting <- ch:
		<-ch.done // bounded by AppendTimeout and TellTimeout
	case <-ctx.Done():
		return nil, p.errBusy(ctx)
	}
	return ch.live, ch.err
}

// commitBatch decides and writes first and the waiting changes. The caller holds p.
func (w *writer) commitBatch(ctx context.Context, p *partition, first *pendingChange) (batch []*pendingChange, written []topology.Topic) {
	batch = append(batch, first)
	if first.err = w.view.prepare(ctx, p); first.err != nil {
		return batch, nil
	}
	for more := true; more && len(batch) < maxBatch; {
		select {
		case ch := <-p.waiting:
			batch = append(batch, ch)
		default:
			more = false
		}
	}
	records := w.decideBatch(batch)
	err := w.write(ctx, p, records)
	for _, ch := range batch {
		ch.live, ch.err = w.index.live(ch.name), cmp.Or(err, ch.err) // a decision may depend on a failed record
	}
	for _, t := range records {
		if w.index.known(t.ID) != Known {
			w.placer.resize(&t, 0)
		}
	}
	if err != nil {
		return batch, nil
	}
	return batch, records
}

// decideBatch returns the records of a batch. Each change sees the result of the earlier ones.
func (w *writer) decideBatch(batch []*pendingChange) (records []topology.Topic) {
	changed := map[string]*topology.Topic{} // nil if deleted
	for _, ch := range batch {
		before, ok := changed[ch.name]
		if e := w.index.live(ch.name); !ok && e != nil {
			before = &e.Topic
		}
		var next *topology.Topic
		if next, ch.err = ch.decide(before); ch.err != nil || next == nil {
			continue
		}
		if added := chargeOf(before, next); added.partitions > 0 {
			added.overdraft = ch.overdraft
			if err := w.capacity.reserve(added); err != nil {
				ch.err = fmt.Errorf("topic %q: %w", ch.name, err)
				continue
			}
			ch.charge = added
		}
		if before == nil {
			w.placer.place(next)
		}
		records = append(records, *next)
		if next.Name != ch.name { // retired
			changed[next.Name] = next
			next = nil
		} else if next.State == topology.TopicDeleted {
			next = nil
		}
		changed[ch.name] = next
	}
	return records
}

// write appends a record for each topic and applies them to the view. The caller holds p.
func (w *writer) write(ctx context.Context, p *partition, topics []topology.Topic) error {
	if len(topics) == 0 {
		return nil
	}
	records := make([]recordbatch.Record, len(topics))
	for i, t := range topics {
		value, err := json.Marshal(t)
		if err != nil {
			return fmt.Errorf("encode topic metadata: %w", err)
		}
		records[i] = recordbatch.Record{Timestamp: t.Updated.UnixMilli(), Key: []byte(t.Name), Value: value}
	}
	// Other callers wait for this write, so it outlives the client that started it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.cfg.AppendTimeout)
	defer cancel()
	at, err := w.cfg.Appender.Append(ctx, p.log(), p.token(), records)
	p.unsettled = err != nil
	if err == nil {
		err = w.applyWritten(ctx, p, at, topics)
	} else if errors.Is(err, topology.ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("write topic metadata: %w", err)
	}
	if err != nil { // the next change finds the records if they were written
		return fmt.Errorf("write topic metadata: %w: %w", topology.ErrOutcomeUnknown, err)
	}
	return nil
}

// applyWritten applies the records that were appended at the given offset.
func (w *writer) applyWritten(ctx context.Context, p *partition, at topology.Offset, topics []topology.Topic) error {
	if at != p.applied { // an earlier write with an unknown outcome succeeded
		err := w.view.replay(ctx, p, false)
		if err == nil && p.applied < at+topology.Offset(len(topics)) {
			err = fmt.Errorf("offset %d of %s is not readable", p.applied, p.log())
		}
		return err
	}
	for _, t := range topics {
		if err := w.view.apply(p, p.applied, t); err != nil {
			return err
		}
	}
	return nil
}
