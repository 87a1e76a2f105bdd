package kafka

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// reading is how far the offsets topic has been read.
type reading struct {
	mu    sync.Mutex // guards all below, and is held while it is told, so that a position never goes back
	at    map[int32]lag.Reading
	moved map[int32]time.Time // when it moved last, or was at the end
}

var (
	errOutOfReach = errors.New("the offsets topic is not readable")
	errNoTopic    = errors.New("the offsets topic does not exist yet")
	errStuck      = errors.New("no progress reading a partition of the offsets topic")
)

const (
	// stuckAfter is how long a partition may have more to read without giving it, before the connections are made anew.
	stuckAfter = time.Minute
	// quiet is how long nothing has to come until what was there before the start counts as read, where the last offsets hold nothing to read.
	quiet = 10 * time.Second
	// strange is how many records in a row may be in an unknown version until we ask for positions instead.
	strange = 100
)

// readCommits reads the offsets topic until ctx ends, or until it turns out that positions have to be asked for instead.
func (w *watch) readCommits(ctx context.Context) {
	if w.Mode == modeAdmin {
		return
	}
	w.reading.at, w.reading.moved = map[int32]lag.Reading{}, map[int32]time.Time{}
	for _, r := range w.out.Readings() {
		w.reading.at[r.Partition] = r
	}
	for {
		err := w.readTopic(ctx)
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errNoTopic) {
			err = w.withoutTopic(ctx)
		}
		if errors.Is(err, errOutOfReach) && w.Mode == modeAuto {
			w.log.Info().Err(err).Msg("falling back to admin mode")
			w.polling.Store(true)
			wait.Signal(w.nudge)
			return
		}
		if err != nil && ctx.Err() == nil && w.state().Up {
			w.out.Observe(lag.Skipped{Reason: "reading", Count: 1})
			w.log.Warn().Err(err).Msg("cannot read the offsets topic; retrying")
		}
		if !wait.Sleep(ctx, w.OffsetRefresh) {
			return
		}
	}
}

// withoutTopic tells a cluster that no group has used yet from one that hides its offsets topic.
func (w *watch) withoutTopic(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	list, err := w.admin.ListGroups(bounded)
	switch {
	case err != nil && len(list) == 0: // some brokers may have told of groups, which is enough
		return err
	case len(list) == 0:
		w.ready(ctx)
		return nil
	}
	// The first group makes the topic, perhaps since we looked last.
	if !w.lookAtTopics(ctx) {
		return nil
	}
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	if w.topics.named[w.OffsetsTopic] == nil {
		return errOutOfReach
	}
	return nil
}

// from returns, for each partition of the offsets topic, the offset to fetch first, the last known
// end offset and an empty transaction state.
func (w *watch) from() (begin map[int32]kgo.Offset, ends map[int32]int64, txns map[int32]*transactions) {
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	w.reading.mu.Lock()
	defer w.reading.mu.Unlock()
	t := w.topics.named[w.OffsetsTopic]
	if t == nil {
		return nil, nil, nil
	}
	begin, ends, txns = map[int32]kgo.Offset{}, map[int32]int64{}, map[int32]*transactions{}
	for i, end := range t.ends {
		p := int32(i)
		r, known := w.reading.at[p]
		switch {
		case known && r.Next >= t.starts[i] && (r.Next <= end || end < 0):
		case w.StartLatest && !known && end >= 0:
			r.Next = end
		default:
			r.Next = t.starts[i]
		}
		r.Partition, r.End = p, max(end, r.Next)
		w.reading.at[p], w.reading.moved[p] = r, time.Now()
		begin[p], ends[p] = kgo.NewOffset().At(max(r.Next-r.Replay, t.starts[i])), r.End
		txns[p] = &transactions{next: r.Next, open: map[int64]map[string]*kgo.Record{}}
	}
	return begin, ends, txns
}

// readTopic reads the offsets topic with connections of its own. It ends with ctx, or with the reason to begin anew.
func (w *watch) readTopic(ctx context.Context) error {
	begin, ends, txns := w.from()
	if len(begin) == 0 {
		return errNoTopic
	}
	cl, err := kgo.NewClient(append(slices.Clone(w.opts), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{w.OffsetsTopic: begin}))...)
	if err != nil {
		return err
	}
	defer cl.Close()

	unknown := 0 // records in an unknown version since the last commit
	last := time.Now()
	for {
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		fetches := cl.PollFetches(bounded)
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		for _, e := range fetches.Errors() {
			switch {
			case errors.Is(e.Err, context.DeadlineExceeded):
			case errors.Is(e.Err, kerr.TopicAuthorizationFailed), errors.Is(e.Err, kerr.ClusterAuthorizationFailed):
				return errors.Join(errOutOfReach, e.Err)
			default:
				return e.Err
			}
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if len(p.Records) == 0 {
				return
			}
			last = time.Now()
			txn := txns[p.Partition]
			out := w.translator.translate(p.Partition, txn.resolve(p.Records), p.Records[0].Offset >= ends[p.Partition])
			resume := txn.oldest(p.Records[len(p.Records)-1].Offset + 1)
			w.take(lag.Reading{Partition: p.Partition, Next: txn.next, End: max(p.HighWatermark, txn.next), Replay: txn.next - resume}, out)
			if unknown += out.skipped[ErrValueVersion]; out.commits > 0 {
				unknown = 0
			}
		})
		if unknown >= strange {
			return errors.Join(errOutOfReach, ErrValueVersion)
		}
		state := w.state()
		if !state.Ready && (w.caughtUp(ends) || time.Since(last) >= quiet && state.Up) {
			w.ready(ctx)
		}
		if p, stuck := w.stuck(); stuck && state.Up {
			w.log.Warn().Int32("partition", p).Err(errStuck).Msg("reconnecting the offsets topic reader")
			return errStuck
		}
	}
}

// take reports observations and the read position together, so that snapshots are consistent.
func (w *watch) take(r lag.Reading, read translation) {
	for reason, n := range read.skipped {
		read.seen = append(read.seen, lag.Skipped{Reason: reason.Error(), Count: n})
	}
	w.groups.mu.Lock()
	maps.Copy(w.groups.recent, read.groups)
	w.groups.mu.Unlock()
	w.reading.mu.Lock()
	defer w.reading.mu.Unlock()
	w.reading.at[r.Partition], w.reading.moved[r.Partition] = r, time.Now()
	w.out.Observe(append(read.seen, r)...)
}

// caughtUp reports whether all partitions have been read up to ends. It does not wait for a stuck
// partition, whose leader may be unreachable.
func (w *watch) caughtUp(ends map[int32]int64) bool {
	w.reading.mu.Lock()
	defer w.reading.mu.Unlock()
	for p, end := range ends {
		if w.reading.at[p].Next < end && time.Since(w.reading.moved[p]) < stuckAfter {
			return false
		}
	}
	return true
}

// stuck finds a partition that has more to read and does not give it.
func (w *watch) stuck() (int32, bool) {
	w.reading.mu.Lock()
	defer w.reading.mu.Unlock()
	for p, r := range w.reading.at {
		if r.Next < r.End && time.Since(w.reading.moved[p]) >= stuckAfter {
			return p, true
		}
	}
	return 0, false
}

// tellReadings tells how far the offsets topic has been read, and how far it goes by now.
func (w *watch) tellReadings() {
	w.topics.mu.Lock()
	var ends []int64
	if t := w.topics.named[w.OffsetsTopic]; t != nil {
		ends = slices.Clone(t.ends)
	}
	w.topics.mu.Unlock()
	w.reading.mu.Lock()
	defer w.reading.mu.Unlock()
	for _, p := range slices.Sorted(maps.Keys(w.reading.at)) {
		r := w.reading.at[p]
		if int(p) >= len(ends) || ends[p] <= r.End {
			continue
		}
		if r.Next == r.End {
			w.reading.moved[p] = time.Now()
		}
		r.End = ends[p]
		w.reading.at[p] = r
		w.out.Observe(r)
	}
}
