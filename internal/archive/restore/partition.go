package restore

import (
	"context"
	"fmt"
	"net/url"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// lookBack is how many offsets at the end of a log a resumed copy reads again, to find the last record.
const lookBack = 1000

// partition is the copy of one log.
type partition struct {
	run     *Run
	topic   *restoring
	log     cut.Log
	span    receiver.Span   // of the next request
	reached topology.Offset // the highest end that the cluster has reported
}

// copy asks where the partition ends, and sends the rest. Each request begins where the last one ended,
// so that the broker can tell offsets without records from offsets that it has missed (A16).
func (p *partition) copy(ctx context.Context) error {
	p.span.From, p.span.To = 0, 0
	end, err := p.post(ctx, nil)
	if err != nil {
		return err
	}
	p.advance(end)
	var batches []byte
	var records int64
	var sendErr error
	from := max(p.log.Start, min(end, p.log.End-lookBack))
	recordsEnd := from
	err = cut.Read(ctx, p.run.Store, p.log, from, func(h recordbatch.Header, batch []byte) error {
		if recordsEnd = h.Next(); recordsEnd <= end {
			return nil
		}
		if len(batches) > 0 && len(batches)+h.Size() > requestBytes {
			if sendErr = p.send(ctx, batches, records); sendErr != nil {
				return sendErr
			}
			batches, records = make([]byte, 0, requestBytes), 0 // net/http may still read the old buffer
		}
		batches, records, p.span.To = append(batches, batch[:h.Size()]...), records+int64(h.Records), h.Next()
		return nil
	})
	if sendErr != nil {
		return sendErr
	} else if err != nil {
		return storeError{err}
	}
	p.span.To = max(end, p.run.Plan.end(p.log))
	// The margin includes the transaction markers and aborted records after the last record.
	source := topology.Topic{Margins: p.topic.Margins}
	p.topic.margins[p.log.Partition] = source.MarginsOf(p.log.Partition).Add(recordsEnd, p.run.Plan.end(p.log))
	return p.send(ctx, batches, records)
}

func (p *partition) send(ctx context.Context, batches []byte, records int64) error {
	end, err := p.post(ctx, batches)
	if err != nil {
		return err
	}
	if end != p.span.To {
		return fmt.Errorf("%w: %d instead of %d", errDiverged, end, p.span.To)
	}
	p.run.records.Add(records)
	p.run.bytes.Add(int64(len(batches)))
	p.advance(end)
	return nil
}

// post sends the batches of p.span, and returns the partition's high watermark.
func (p *partition) post(ctx context.Context, batches []byte) (topology.Offset, error) {
	s := p.span
	query := url.Values{"topicId": {s.TopicID.String()}, "from": {fmt.Sprint(s.From)}, "to": {fmt.Sprint(s.To)}, "start": {fmt.Sprint(s.Start)}}
	var progress receiver.Progress
	err := p.run.Client.PostBinary(ctx, fmt.Sprintf("%s/partitions/%d", topicPath(s.Topic), s.Partition), query, batches, &progress)
	return progress.End, err
}

// advance begins the next span at end.
func (p *partition) advance(end topology.Offset) {
	p.span.From, p.span.To = end, end
	if end > p.reached {
		retained := func(o topology.Offset) int64 { return int64(min(max(o, p.log.Start), p.log.End)) }
		p.run.offsets.Add(retained(end) - retained(p.reached))
		p.reached = end
	}
}
