package links

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
)

type leadsAll struct{ Cluster }

func (leadsAll) Lead(token.Token) (topology.Version, error) { return 1, nil }

// moves records the states that topics are moved to.
type moves struct {
	Catalog
	states []topology.ImportState
}

func (m *moves) MoveImport(_ context.Context, t *topology.Topic, state topology.ImportState) (topology.Topic, error) {
	m.states = append(m.states, state)
	return *t, nil
}

func TestAbandonedPromotionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		catalog := &moves{}
		y := &New(Config{Cluster: leadsAll{}, Links: []source.Link{{Name: "old"}}, Catalog: catalog}).links["old"].syncer
		var seen map[draining]time.Time
		for i, epoch := range []int{1, 3, 3} { // a new attempt gets its own time
			seen = y.resumeAbandoned(t.Context(), []topology.Topic{{Import: topology.TopicImport{State: topology.ImportDraining, Epoch: epoch}}}, seen)
			if resumed := len(catalog.states) == 1 && catalog.states[0] == topology.ImportFollowing; resumed != (i == 2) {
				t.Fatalf("scan %d: moved to %v", i, catalog.states)
			}
			time.Sleep(abandonAfter + time.Second)
		}
	})
}

func TestACLsDoNotOpenTopicsOfOthers(t *testing.T) {
	s := New(Config{Links: []source.Link{{Name: "old"}, {Name: "other"}}, Catalog: oneTopic{}})
	allow, deny := core.ACL{Resource: core.ResourceTopic, Name: "t"}, core.ACL{Resource: core.ResourceTopic, Name: "t", Deny: true}
	if owner, other := s.links["old"], s.links["other"]; owner.opensOtherTopic(allow) || !other.opensOtherTopic(allow) || other.opensOtherTopic(deny) {
		t.Error("only the link that created a topic may grant access to it")
	}
}

func TestShorteningKeepsTheProblemsForAPromotion(t *testing.T) {
	all := report.Sync{Problems: make([]string, maxListed+5)}
	if shown := shortened(all).Problems; shown[len(shown)-1] != "and 5 more" || all.Problems[maxListed] != "" {
		t.Errorf("shown %q; kept %q", shown[maxListed:], all.Problems[maxListed:])
	}
}
