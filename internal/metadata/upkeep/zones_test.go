package upkeep

import (
	"errors"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep/upkeeptest"
)

// zonedRing returns a ring placement with one broker for each letter. A hyphen means no zone.
func zonedRing(t *testing.T, zones string) View {
	v := viewOf(t, upkeeptest.NewCluster(len(zones)))
	for o, zone := range zones {
		v.Brokers = append(v.Brokers, topology.BrokerStatus{Ordinal: topology.Ordinal(o), Zone: strings.Trim(string(zone), "-")})
	}
	return v
}

func TestVerifyZones(t *testing.T) {
	for zones, want := range map[string]int{"----": 0, "aaaa": 0, "abc": 0, "aab": 0, "ab-": 1, "aaab": 1, "abca": 2, "abcabc": 6} {
		v := zonedRing(t, zones)
		if got := checkRing(&v); len(got) != want || want > 0 && got[0].Kind != kindZone {
			t.Errorf("%s: %+v, want %d zone findings", zones, got, want)
		}
	}
}

func TestPlanZoneLoss(t *testing.T) {
	for zones, want := range map[string]string{"abc": "0>1[0 1 2] ", "abcabc": "0>1[0 3 1] 3>1[3 1 4] stop stop "} {
		p, err := PlanZoneLoss(zonedRing(t, zones), "A")
		if err != nil || !strings.HasPrefix(brief(p), want) || len(p.Risks) != strings.Count(want, "stop") {
			t.Errorf("%s: %q, %v; want %q", zones, brief(p), err, want)
		}
	}
	for zones, want := range map[string]string{"ab-": "one of a, b", "---": "SKEIN_ZONE"} {
		if _, err := PlanZoneLoss(zonedRing(t, zones), ""); !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", zones, err, want)
		}
	}
}

func TestPlanScaleWithZones(t *testing.T) {
	v := zonedRing(t, "aabc")
	v.FeatureLevels.Active = topology.LatestLevel
	for want, added := range map[string][]string{"zones b, c": nil, "zones d, a": {"d", "A"}} {
		if p, err := PlanScale(v, 6, added...); err != nil || !strings.HasSuffix(p.Change, want) {
			t.Errorf("%q, %v; want %q", p.Change, err, want)
		}
	}
	if _, err := PlanScale(v, 6, "a"); !errors.Is(err, topology.ErrInvalid) {
		t.Errorf("one zone for two brokers: %v", err)
	}
	if p, err := PlanScale(v, 3); err != nil || len(p.Risks) != 1 || !strings.Contains(p.Risks[0].What, "2 zones") {
		t.Errorf("removing the third zone: %+v, %v", p.Risks, err)
	}
}
