package producing

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestTimestampBoundIsCloseOrUnknown(t *testing.T) {
	now, log := processStart+1_000_000, topology.LogID{}
	for _, tc := range []struct {
		skew           int64
		stamped, known bool
	}{{0, false, true}, {timelyAhead, false, true}, {timelyAhead + 1, false, false}, {-timelyBehind - 1, false, false}, {0, true, false}} {
		var b recordbatch.Builder
		b.Reset(now - 1)
		b.Append(&recordbatch.Record{Timestamp: now + tc.skew})
		batch, c := b.Seal(nil), new(Coalescer)
		if tc.stamped {
			recordbatch.SetAppendTime(batch, now-10, 0)
		}
		c.untimely.observe(log, batch, now)
		recordbatch.SetAppendTime(batch, now, 0)
		h, _ := recordbatch.ParseHeader(batch)
		if bound, known := c.TimestampBound(log, h); known != tc.known || known && bound < now+tc.skew {
			t.Errorf("%+v: bound %+d ms, known %t", tc, bound-now, known)
		}
	}
}
