// Package margins finds the runs of offsets that a recovery or a link's source has skipped, and
// records them in the topic catalog (A18).
//
// Kafka groups resume after a margin, so a wrong one would lose records. A run is therefore recorded
// only as far as this cluster's own log has no record in it. Such facts never change, so brokers may
// add them in any order and any number of times.
package margins

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"golang.org/x/sync/errgroup"
)

const (
	retryInterval    = time.Second
	concurrentTopics = 32
	maxReads         = 256 // of RecordsEnd; a default margin takes about 60
	// partitionsPerWrite bounds the reads that a timeout wastes. Each write stores the topic's whole entry.
	partitionsPerWrite = 2048
)

// Catalog is the topic catalog.
type Catalog interface {
	ByID(id uuid.UUID) (topology.Topic, bool)
	IsDeleted(id uuid.UUID) bool
	AddMargins(ctx context.Context, t *topology.Topic, margins []topology.Margins) error
}

// Recorder records margins.
type Recorder struct {
	Catalog Catalog
	// ReadLog reads committed batches from any replica.
	ReadLog func(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	Logger  zerolog.Logger
}

// RecordsEnd steps back from end over empty batches and transaction markers, because most clients
// commit the offset after the last record. It stops at a batch that it cannot read, which only
// overstates lag.
func (r Recorder) RecordsEnd(ctx context.Context, t *topology.Topic, p topology.Partition, end topology.Offset) topology.Offset {
	// A read clips an empty batch to the requested offset, so its beginning must be searched for.
	for i, step := 0, topology.Offset(1); i < maxReads && end > 0 && step > 0; i++ {
		at := max(0, end-step)
		res, _, err := r.ReadLog(ctx, t.Log(p), t.Layout(), at, 1, nil)
		if err == nil && len(res.Batches) > 0 && coversWithoutRecords(res.Batches[0].Header, at, end) {
			end, step = at, 2*step
		} else {
			step /= 2
		}
	}
	return end
}

func coversWithoutRecords(h recordbatch.Header, from, to topology.Offset) bool {
	return (h.Records == 0 || h.Control()) && h.BaseOffset <= from && h.Next() >= to
}

// Copy gives a mirror the margins of its source that it has reached. A mirror may hold records that
// the source lost later, so only the end of each run is taken from the source.
func (r Recorder) Copy(ctx context.Context, t topology.Topic, source []topology.Margins) error {
	return r.record(ctx, t, source, func(run [2]topology.Offset) topology.Offset { return run[1] })
}

// Run records the runs of q until ctx ends.
func (r Recorder) Run(ctx context.Context, q *Queue) error {
	for wait.Sleep(ctx, retryInterval) {
		r.drain(ctx, q)
	}
	return nil
}

// drain leaves the runs in q that it could not record.
func (r Recorder) drain(ctx context.Context, q *Queue) {
	var all errgroup.Group
	all.SetLimit(concurrentTopics)
	for id, runs := range q.take() {
		all.Go(func() (err error) {
			t, known := r.Catalog.ByID(id)
			if known {
				err = r.record(ctx, t, runs, func(run [2]topology.Offset) topology.Offset { return run[0] })
			}
			if (!known || err != nil) && !r.Catalog.IsDeleted(id) {
				q.putBack(id, runs)
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		r.Logger.Debug().Err(err).Msg("failed to record margins; retrying")
	}
}

// record adds the runs that t lacks. emptyFrom returns the offset from which a run is known to have
// no records. A call that ends with its context keeps most of its progress.
func (r Recorder) record(ctx context.Context, t topology.Topic, runs []topology.Margins, emptyFrom func([2]topology.Offset) topology.Offset) error {
	runs = runs[:min(len(runs), t.Partitions)]
	for first := 0; first < len(runs); first += partitionsPerWrite {
		added := make([]topology.Margins, min(len(runs), first+partitionsPerWrite))
		for p := topology.Partition(first); int(p) < len(added); p++ {
			for _, run := range runs[p] {
				from := emptyFrom(run)
				if t.MarginsOf(p).Count(min(from, run[1]-1), run[1]) == 0 {
					continue
				}
				if r.isEmpty(ctx, &t, p, run[0], from) { // which saves the search for its beginning
					from = run[0]
				}
				added[p] = append(added[p], [2]topology.Offset{r.RecordsEnd(ctx, &t, p, from), run[1]})
			}
		}
		if err := ctx.Err(); err != nil { // reads have failed, so the runs may be too short
			return err
		}
		if !t.AddMargins(added) {
			continue
		}
		if err := r.Catalog.AddMargins(ctx, &t, added); err != nil {
			return err
		}
	}
	return nil
}

// isEmpty reports whether a log is known to have reached to, and to have no records in [from, to).
func (r Recorder) isEmpty(ctx context.Context, t *topology.Topic, p topology.Partition, from, to topology.Offset) bool {
	for i := 0; i < maxReads && from < to; i++ {
		res, _, err := r.ReadLog(ctx, t.Log(p), t.Layout(), from, 1, nil)
		if err != nil || len(res.Batches) == 0 || !coversWithoutRecords(res.Batches[0].Header, from, from+1) {
			return false
		}
		from = res.Batches[0].Header.Next()
	}
	return from >= to
}
