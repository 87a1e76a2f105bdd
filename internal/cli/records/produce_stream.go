package records

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
)

// The limits on unacknowledged records: their number and their bytes.
const (
	maxUnacked  = 100_000
	maxBuffered = 8 << 20
)

// inFlight is a record that was handed to the library. receipt and err are valid once done is closed.
type inFlight struct {
	line      inputLine
	timestamp int64 // Unix milliseconds
	done      chan struct{}
	receipt   client.Receipt
	err       error
}

func (f *inFlight) complete(receipt client.Receipt, err error) {
	f.receipt, f.err = receipt, err
	close(f.done)
}

// stream sends records through the library, which writes to several partitions at once and keeps
// each key in order. It stops at the first failed record; those already in flight may still be
// stored.
func (p *producer) stream(ctx context.Context, lines <-chan []inputRecord) error {
	compression := client.Zstd
	if p.flags.compression == "none" {
		compression = client.None
	}
	send, err := p.lib.Producer(client.ProducerConfig{Compression: compression, MaxBuffered: maxBuffered, Timeout: p.flags.retryFor, Manual: p.flags.partitionSet})
	if err != nil {
		return err
	}
	// A signal stops the reading, but records already read are sent.
	sendCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(drainTimeout, cancel) })
	defer stop()

	limit := maxUnacked
	if p.flags.batchSet {
		limit = p.flags.batch
	}
	window := make(chan *inFlight, limit-1) // collect holds one more
	healthy, fail := context.WithCancel(context.Background())
	defer fail()
	result := make(chan error, 1)
	go func() { result <- p.collect(window, fail) }()

	for in := range inputRecords(ctx, healthy, lines) {
		r := in.record
		if r.Timestamp.IsZero() {
			r.Timestamp = p.Now() // set here, so that the receipt can include it
		}
		f := &inFlight{line: in.line, timestamp: r.Timestamp.UnixMilli(), done: make(chan struct{})}
		window <- f
		if err := send.SendAsync(sendCtx, r, f.complete); err != nil {
			f.complete(client.Receipt{}, err)
		}
	}
	_ = send.Close(sendCtx) // each unsent record reports its own error
	close(window)
	return <-result
}

// inputRecords yields the records of lines until the input or healthy ends. After ctx ends it yields
// only those that have already been read.
func inputRecords(ctx, healthy context.Context, lines <-chan []inputRecord) iter.Seq[inputRecord] {
	return func(yield func(inputRecord) bool) {
		for open := true; open; {
			var run []inputRecord
			select {
			case run, open = <-lines:
			case <-healthy.Done():
				return
			case <-ctx.Done():
				if open = len(lines) > 0; open {
					run = <-lines
				}
			}
			for _, in := range run {
				if healthy.Err() != nil || !yield(in) {
					return
				}
			}
		}
	}
}

// collect processes the results in input order: it counts them, records failures and prints
// receipts. It calls fail when a record or the output has failed, and still drains window.
func (p *producer) collect(window <-chan *inFlight, fail func()) error {
	var failed failures
	flush := func() { // p.out keeps its first error, and discards all later writes
		if p.out.Flush() != nil {
			fail()
		}
	}
	for f := range window {
		select {
		case <-f.done:
		default:
			flush()
			<-f.done
		}
		state, err := p.stateOf(f.err)
		failed.add(f.line, state, err)
		if err == nil {
			p.stored.Add(1)
		}
		if r := f.receipt; err == nil && p.wantsReceipts() {
			err = p.printReceipt(apiclient.Receipt{
				Topic: r.Topic, Partition: int(r.Partition), Offset: r.Offset, Generation: int64(r.Generation), Timestamp: f.timestamp,
			})
		}
		if err != nil {
			fail()
		}
		if len(window) == 0 {
			flush()
		}
	}
	return errors.Join(failed.err(), p.out.Flush())
}
