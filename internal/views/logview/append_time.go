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
// Unlike the store's method, it also searches the records that this broker lacks.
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
