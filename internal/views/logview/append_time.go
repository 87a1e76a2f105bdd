package logview

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/data/timeindex"
)

// OffsetForTime returns the first offset whose batch was appended at t or later, or the high watermark.
// Unlike the store's method, it also searches the records that this broker lacks. With anycopy.ErrGap, the
// offset is a lower bound.
func (l Led) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	ctx, cancel := context.WithTimeout(context.Background(), remoteTimeout)
	defer cancel()
	info := l.src.Consumed().Info(log)
	mayMatch := func(e timeindex.Entry) bool { return e.MaxAppendTime >= t.UnixMilli() }
	for at := info.Start; at < info.HighWatermark; {
		candidates, _ := l.src.Times.seek(ctx, log, data.OffsetRange{From: at, To: info.HighWatermark}, mayMatch)
		found, err := anycopy.OffsetForTime(ctx, skipsDamage{l}, log, candidates, t)
		if out, ok := errors.AsType[*topology.OutOfRange](err); ok && at < out.Start {
			at = out.Start // retention has overtaken the search
			continue
		}
		if err != nil || found < candidates.To {
			return found, err
		}
		at = candidates.To
	}
	return info.HighWatermark, nil
}

// LastAppend returns the append time of the last committed batch of a log, or zero if it has none. Unlike
// LogInfo.Newest, it is also right if this broker lacks that batch. If the batch is lost (P4), the last
// one of the local copy stands in for it.
func (l Led) LastAppend(log topology.LogID) (time.Time, error) {
	info := l.src.Consumed().Info(log)
	if info.HighWatermark <= info.Start {
		return time.Time{}, nil
	}
	end := info.HighWatermark
	res, _, err := anycopy.Read(context.Background(), skipsDamage{l}, log, end-1, end, 1, nil) // a remote read has a deadline
	switch {
	case err != nil:
		return time.Time{}, err
	case !res.Lost():
		return time.UnixMilli(res.Batches[0].Header.AppendTime()), nil
	case info.Bytes > 0:
		return info.Newest, nil
	}
	return time.Time{}, nil
}
