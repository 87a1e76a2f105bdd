package admin

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestSpaceTroubleNamesOnlyAMeasuredCopy(t *testing.T) {
	disk := core.StorageInfo{Total: 100 << 30, Bytes: 95 << 30}
	for missing, wantAmount := range map[int64]bool{-1: false, 1 << 30: true} {
		what := spaceTrouble(&topology.RepairStatus{AvailableBytes: 1 << 30, MissingBytes: missing}, disk).What
		if strings.Contains(what, "more to copy") != wantAmount {
			t.Errorf("with %d missing bytes: %s", missing, what)
		}
	}
}
