package node

import (
	"errors"
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// A new leader stores a log up to 5, and its predecessor wrote up to 8. A group that has committed
// 8 must not be reset.
func TestReadInheritedTail(t *testing.T) {
	for from, want := range map[topology.Offset]data.ReadResult{
		6: {Next: 8, Missing: []data.OffsetRange{{From: 6, To: 8}}},
		8: {Next: 8},
	} {
		if got, err := readInheritedTail(from, 8, &data.OutOfRange{End: 5}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("read at %d: %+v, %v; want %+v", from, got, err, want)
		}
	}
	_, err := readInheritedTail(9, 8, &data.OutOfRange{End: 5})
	if out, ok := errors.AsType[*data.OutOfRange](err); !ok || out.End != 8 {
		t.Errorf("read at 9: %v, want out of range with the end 8", err)
	}
}
