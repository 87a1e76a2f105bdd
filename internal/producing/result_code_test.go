package producing

import (
	"errors"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestForwardedRejectionForSpacePointsToTheStatus(t *testing.T) {
	for _, cause := range []error{topology.ErrDiskFull, topology.ErrBacklogFull} {
		err := codeOf(cause).err(2)
		if !errors.Is(err, cause) || !strings.Contains(err.Error(), "'broker cluster status'") {
			t.Errorf("%v arrives as: %v", cause, err)
		}
	}
}
