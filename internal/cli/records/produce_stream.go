package records

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

// Bounds of what is sent and not answered: lines, and bytes of records.
const (
	maxUnanswered = 100_000
	maxBuffered   = 8 << 20
)

// stream sends lines as they come, to several partitions at a time, in the order of each key. It ends at the first line that
// fails: those that are on their way then may be stored.
func (p *producer) stream(ctx context.Context, lines <-chan []inputRecord) error {
	compression := client.Zstd
	if p.flags.compression == "none" {
		compression = client.None
	}
	send, err := p.lib.Producer(client.ProducerConfig{Compression: compression, MaxBuffered: maxBuffered, Timeout: p.flags.retryFor, Manual: p.flags.partitionSet})
	if err != nil {
		return err
	}
	// A signal stops the reading; what was read is sent.
	sendCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(lastWords, cancel) })
	defer stop()

	most := maxUnanswered
	if p.flags.batchSet {
		most = p.flags.batch
	}
	s := &sending{p: p, send: send, window: newWindow(most), broken: make(chan struct{}), done: make(chan struct{})}
	go s.collect()
	s.sendLines(ctx, sendCtx, lines)
	_ = send.Close(sendCtx) // what it could not send is answered so
	s.window.end()
	<-s.done
	return errors.Join(s.failures.err(), s.output)
}

// sending is one run of stream.
type sending struct {
	p      *producer
	send   *client.Producer
	window *window
	broken chan struct{} // closed when a line has failed, or the output has
	done   chan struct{} // closed when all lines are collected

	// Of collect, until done.
	failures failures
	output   error
}

// sendLines sends records until the input ends or one fails. After ctx ends it sends only those
// that have already been read.
func (s *sending) sendLines(ctx, sendCtx context.Context, lines <-chan []inputRecord) {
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

func (s *sending) isBroken() bool {
	select {
	case <-s.broken:
		return true
	default:
		return false
	}
}

func (s *sending) sendRecord(ctx context.Context, line inputLine, r client.Record) {
	if r.Timestamp.IsZero() {
		r.Timestamp = s.p.Now() // here, so that the receipt can tell
	}
	n := s.window.add(line, r.Timestamp.UnixMilli())
	err := s.send.SendAsync(ctx, r, func(receipt client.Receipt, err error) { s.window.answer(n, receipt, err) })
	if err != nil {
		s.window.answer(n, client.Receipt{}, err)
	}
}

// collect takes the answers in the order of the lines: it counts them, and prints receipts.
func (s *sending) collect() {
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
				s.wrote(p.printReceipt(apiclient.Receipt{
					Topic: r.Topic, Partition: int(r.Partition), Offset: r.Offset, Generation: int64(r.Generation), Timestamp: t.timestamp,
				}))
			}
		}
		if s.output == nil {
			s.wrote(p.out.Flush())
		}
	}
}

// stop has no more lines sent.
func (s *sending) stop() {
	if !s.isBroken() {
		close(s.broken)
	}
}

// wrote is told how the printing of receipts went.
func (s *sending) wrote(err error) {
	if err != nil {
		s.output = err
		s.stop()
	}
}
