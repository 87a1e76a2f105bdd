package records

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

// The limits on unacknowledged records: their number and their bytes.
const (
	maxUnacked  = 100_000
	maxBuffered = 8 << 20
)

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
	s := &asyncSend{p: p, send: send, window: newWindow(limit), broken: make(chan struct{}), done: make(chan struct{})}
	go s.collect()
	s.sendLines(ctx, sendCtx, lines)
	_ = send.Close(sendCtx) // each unsent record reports its own error
	s.window.end()
	<-s.done
	return errors.Join(s.failures.err(), s.output)
}

// asyncSend is one run of stream.
type asyncSend struct {
	p      *producer
	send   *client.Producer
	window *window
	broken chan struct{} // closed when a record or the output has failed
	done   chan struct{} // closed when collect returns

	// Owned by collect until done is closed.
	failures failures
	output   error
}

// sendLines sends records until the input ends or one fails. After ctx ends it sends only those
// that have already been read.
func (s *asyncSend) sendLines(ctx, sendCtx context.Context, lines <-chan []inputRecord) {
	for open := true; open; {
		var run []inputRecord
		select {
		case run, open = <-lines:
		case <-s.broken:
			return
		case <-ctx.Done():
			if open = len(lines) > 0; open {
				run = <-lines
			}
		}
		for _, in := range run {
			if s.isBroken() {
				return
			}
			s.sendRecord(sendCtx, in.line, in.record)
		}
	}
}

func (s *asyncSend) isBroken() bool {
	select {
	case <-s.broken:
		return true
	default:
		return false
	}
}

func (s *asyncSend) sendRecord(ctx context.Context, line inputLine, r client.Record) {
	if r.Timestamp.IsZero() {
		r.Timestamp = s.p.Now() // set here, so that the receipt can include it
	}
	n := s.window.add(line, r.Timestamp.UnixMilli())
	err := s.send.SendAsync(ctx, r, func(receipt client.Receipt, err error) { s.window.complete(n, receipt, err) })
	if err != nil {
		s.window.complete(n, client.Receipt{}, err)
	}
}

// collect processes the results in input order: it counts them, records failures and prints
// receipts.
func (s *asyncSend) collect() {
	defer close(s.done)
	p := s.p
	var taken []slot
	for taken = s.window.take(taken); len(taken) > 0; taken = s.window.take(taken) {
		for i := range taken {
			t := &taken[i]
			state, err := p.stateOf(t.err)
			s.failures.add(t.line, state, err)
			if err != nil {
				s.stop()
				continue
			}
			p.stored.Add(1)
			if s.output == nil && p.wantsReceipts() {
				r := t.receipt
				s.checkOutput(p.printReceipt(apiclient.Receipt{
					Topic: r.Topic, Partition: int(r.Partition), Offset: r.Offset, Generation: int64(r.Generation), Timestamp: t.timestamp,
				}))
			}
		}
		if s.output == nil {
			s.checkOutput(p.out.Flush())
		}
	}
}

// stop makes sendLines return.
func (s *asyncSend) stop() {
	if !s.isBroken() {
		close(s.broken)
	}
}

// checkOutput stops the run if printing receipts has failed.
func (s *asyncSend) checkOutput(err error) {
	if err != nil {
		s.output = err
		s.stop()
	}
}
