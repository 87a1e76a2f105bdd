package lifecycle

import (
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestStrandedTroubleNamesVolumesAndRemedies(t *testing.T) {
	history := []topology.Generation{
		{Replicas: []topology.Replica{{Ordinal: 4, Disk: uuid.NameSpaceDNS}}},
		{Replicas: []topology.Replica{{Ordinal: 4, Disk: uuid.Max}, {Ordinal: 3, Disk: uuid.NameSpaceURL}}},
	}
	for statefulSet, parts := range map[string][]string{
		"skein": {"the volume data-skein-3, the volume data-skein-4", "Scale to 5 brokers"},
		"":      {"the data directory of broker 3", "Start broker 4 again"},
	} {
		trouble := StrandedTrouble(statefulSet, []topology.Ordinal{4, 3}, history)
		text := trouble.What + " " + trouble.Do
		for _, part := range append(parts, "--lost 4="+uuid.Max.String()) {
			if !strings.Contains(text, part) {
				t.Errorf("%q is not in: %s", part, text)
			}
		}
	}
}
