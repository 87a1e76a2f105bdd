package logview

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Consumed is the consumers' view of the logs. A new leader may lack the tail that its
// predecessor wrote (P2). Until the next append, the store takes its local end for the end of the
// log. Consumed reports that tail as missing, so that readers fetch it from a replica.
type Consumed struct{ Led }

// Info implements consuming.Logs.
func (l Consumed) Info(log topology.LogID) data.LogInfo {
	info := l.Store.Info(log)
	decided, _ := l.inherited(log)
	info.Start = max(info.Start, decided.Start)
	info.End, info.HighWatermark = max(info.End, decided.End), max(info.HighWatermark, decided.End)
	return info
}

// Read implements consuming.Logs.
func (l Consumed) Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if err := l.CheckCopy(log); err != nil {
		return data.ReadResult{Next: from}, buf, err
	}
	r, buf, err := l.Store.Read(log, from, maxBytes, buf)
	var out *data.OutOfRange
	if atEnd := err == nil && r.Next == from && len(r.Batches) == 0; !atEnd && (!errors.As(err, &out) || from < out.End) {
		return r, buf, err
	}
	begin, leads := l.Begin(log)
	if !leads {
		return r, buf, err
	}
	if from < begin { // the generation may have opened after the first read
		if r, buf, err = l.Store.Read(log, from, maxBytes, buf); err == nil && (r.Next > from || len(r.Batches) > 0) {
			return r, buf, nil
		}
	}
	r, err = readInheritedTail(from, begin, err)
	return r, buf, err
}

// readInheritedTail is the result of a read at or past the local end of a log whose decided end is
// begin. localErr is nil at the local end, and otherwise the store's *data.OutOfRange.
func readInheritedTail(from, begin topology.Offset, localErr error) (data.ReadResult, error) {
	switch {
	case from < begin:
		return data.ReadResult{Next: begin, Missing: []data.OffsetRange{{From: from, To: begin}}}, nil
	case from == begin: // a consumer that has caught up
		return data.ReadResult{Next: from}, nil
	}
	if out, ok := errors.AsType[*data.OutOfRange](localErr); ok {
		out.End = max(out.End, begin)
	}
	return data.ReadResult{Next: from}, localErr
}

// Locate implements consuming.Logs.
func (l Consumed) Locate(log topology.LogID, from, to topology.Offset, maxBytes int, pins *data.Pins) (data.Batch, bool) {
	if t, _ := l.src.Topics.ByID(log.Topic); t.Import.State != "" || l.CheckCopy(log) != nil { // imports may be sparse
		return data.Batch{}, false
	}
	return l.Store.Locate(log, from, to, maxBytes, pins)
}

// ReadHeaders implements consuming.Logs.
func (l Consumed) ReadHeaders(log topology.LogID, r data.HeaderRead) []data.Batch {
	if l.CheckCopy(log) != nil {
		return nil
	}
	return l.Store.ReadHeaders(log, r)
}

// CheckCopy returns fetch.ErrGap while the local copy of a compacted log may hold deleted keys (C5).
func (l Consumed) CheckCopy(log topology.LogID) error {
	if t, ok := l.src.Topics.ByID(log.Topic); !ok || !t.Config.Compacts() {
		return nil
	}
	if err := l.src.CheckCopy(context.Background(), log); err != nil { // each peer call has a deadline
		return fmt.Errorf("%w: %w", fetch.ErrGap, err)
	}
	return nil
}
