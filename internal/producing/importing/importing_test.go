package importing

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// placedLog accepts batches at its end, and has a local tail that is not committed.
type placedLog struct {
	Logs
	end     topology.Offset
	commits int
}

func (*placedLog) Lead(token.Token) (topology.Version, error) { return 1, nil }

func (l *placedLog) Info(topology.LogID) data.LogInfo {
	return data.LogInfo{HighWatermark: l.end, End: l.end + 7}
}

func (*placedLog) LastAppend(topology.LogID) (time.Time, error) { return time.Time{}, nil }

func (l *placedLog) Import(_ context.Context, list []core.Import) {
	l.commits++
	for rest := list[0].Batches; len(rest) > 0; {
		h, err := recordbatch.Check(rest)
		if err != nil || h.BaseOffset != l.end {
			list[0].Err = &topology.OffsetMismatch{Expected: h.BaseOffset, End: l.end}
			return
		}
		l.end, rest = h.Next(), rest[h.Size():]
	}
}

func TestM2ResumesAtTheHighWatermark(t *testing.T) {
	log := &placedLog{end: 10}
	im := New(log)
	p, err := im.Open(topology.Topic{Partitions: 1}, 0)
	if err := errors.Join(err, p.SkipTo(1<<47), im.Flush(t.Context(), p)); err != nil {
		t.Fatal(err)
	}
	if log.end != 1<<47 || p.Committed() != log.end || log.commits != 2 {
		t.Errorf("the log ends at %d after %d group commits; committed %d", log.end, log.commits, p.Committed())
	}
	if err := p.SkipTo(1 << 60); !errors.Is(err, topology.ErrTooLarge) {
		t.Errorf("a huge hole: %v", err)
	}
}
