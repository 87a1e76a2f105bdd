package topology

import (
	"maps"
	"testing"
)

func TestMergeImpairments(t *testing.T) {
	type view = map[Ordinal]Impairment
	stalled := Impairment{Cause: CauseDiskStalled}
	slow := Impairment{Cause: CauseDiskSlow}
	lossy := Impairment{Cause: CauseNetwork}
	for name, tc := range map[string]struct {
		reports []BrokerStatus
		want    view
	}{
		"healthy":            {[]BrokerStatus{{}, {Ordinal: 1}}, nil},
		"withdrawn":          {[]BrokerStatus{{ImpairedPeers: view{1: stalled}}}, view{1: stalled}},
		"rejoined":           {[]BrokerStatus{{ImpairedPeers: view{1: stalled}}, {Ordinal: 1}}, nil},
		"seen only by peers": {[]BrokerStatus{{ImpairedPeers: view{1: lossy}}, {Ordinal: 1}}, view{1: lossy}},
		"own report":         {[]BrokerStatus{{Impaired: &slow}, {Ordinal: 1, ImpairedPeers: view{0: lossy}}}, view{0: slow}},
		"most severe": {
			[]BrokerStatus{{ImpairedPeers: view{2: slow, 3: stalled}}, {Ordinal: 1, ImpairedPeers: view{2: stalled, 3: slow}}},
			view{2: stalled, 3: stalled},
		},
	} {
		if got := MergeImpairments(tc.reports); !maps.Equal(got, tc.want) {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
