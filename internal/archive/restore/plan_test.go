package restore_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestA15PlanSelectsOneCutAndOverwritesNothing(t *testing.T) {
	s, r := newSource(t), rand.New(rand.NewPCG(1, 1))
	s.addTopic(r, "kept", 1, 1)
	s.addTopic(r, "deleted", 1, 1)
	kept := s.doc.Topics[0]
	first, second := s.cut(), s.cut()
	s.doc.Topics = s.doc.Topics[:1]
	third := s.cut()
	s.cluster, s.doc = "new", manifest.Document{} // the replacement backs up to the same store
	own := s.cut()
	names := map[string]string{first.Key: "first", second.Key: "second", third.Key: "third", own.Key: "own"}

	imported := func(name string, state topology.ImportState, source string) []topology.Topic {
		return []topology.Topic{{Name: name, Import: topology.TopicImport{State: state, Source: source, SourceID: kept.ID}}}
	}
	live := []topology.Topic{{Name: "kept", ID: uuid.MustParse(kept.ID)}}
	for _, c := range []struct {
		req     restore.Request
		cluster string
		topics  []topology.Topic
		want    string
	}{
		{want: "third kept:create"},
		{req: restore.Request{At: second.Time.Add(time.Second)}, want: "second kept:create deleted:create"},
		{req: restore.Request{At: first.Time.Add(-time.Second)}, want: "no consistent cut is as old"},
		{req: restore.Request{Cluster: "new"}, want: "own"},
		{req: restore.Request{Cluster: "other"}, want: `no cuts of cluster "other"`},
		{cluster: "a third", want: "choose one with --cluster\n  \"new\" from"},
		{req: restore.Request{Topics: []string{"deleted"}}, want: "second deleted:create"},
		{req: restore.Request{Topics: []string{"deleted"}, As: "back"}, cluster: "old", topics: live, want: "second back:create"},
		{req: restore.Request{Topics: []string{"never"}}, want: "has topic never"},
		{req: restore.Request{Topics: []string{"kept"}, As: "copy"}, cluster: "old", topics: live, want: "third copy:create This is a copy"},

		{topics: live, want: "never overwrites a topic, and these exist: kept"},
		{req: restore.Request{SkipExisting: true}, topics: live, want: "third kept:skip"},
		{topics: imported("kept", topology.ImportFollowing, "link"), want: "never overwrites"},
		{topics: imported("kept", topology.ImportDone, first.Key), want: "never overwrites"},
		{topics: imported("kept", topology.ImportDone, third.Key), want: "third kept:already restored"},
		{topics: imported("kept", topology.ImportRestoring, first.Key), want: "first kept:resume deleted:create"},
		{topics: imported("copy", topology.ImportRestoring, first.Key), want: "third kept:create"},
		{topics: imported("kept", topology.ImportRestoring, "cuts/old/expired"), want: "partly restored from cuts/old/expired"},
		{req: restore.Request{At: third.Time}, topics: imported("kept", topology.ImportRestoring, first.Key), want: "partly restored"},
		{req: restore.Request{Topics: []string{"deleted"}, As: "copy"}, topics: imported("copy", topology.ImportRestoring, second.Key), want: "partly restored"},
	} {
		if c.cluster == "" {
			c.cluster = "new"
		}
		p, err := restore.NewPlan(t.Context(), s.store, c.req, restore.Target{Cluster: c.cluster, Topics: c.topics})
		got := fmt.Sprint(err)
		if err == nil {
			got = names[p.Cut.Key]
			for _, topic := range p.Topics {
				got += fmt.Sprintf(" %s:%s", topic.Name, topic.Action)
			}
			got += " " + strings.Join(p.Notes, " ")
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v into %s with %+v:\n got %s\nwant %s", c.req, c.cluster, c.topics, got, c.want)
		}
	}
}

func TestPlanWarnsOfACutThatIsAboutToExpire(t *testing.T) {
	s := newSource(t)
	oldest := s.cut()
	s.now = s.now.Add(24 * time.Hour)
	for at, want := range map[time.Time]bool{oldest.Time: true, s.cut().Time: false} {
		p, err := restore.NewPlan(t.Context(), s.store, restore.Request{At: at}, restore.Target{})
		if must(t, err); strings.Contains(fmt.Sprint(p.Notes), "backup-retention") != want {
			t.Errorf("cut of %s: notes %q", at, p.Notes)
		}
	}
}

func TestPlanOfOneTopicLeavesTheRestAlone(t *testing.T) {
	s, r := newSource(t), rand.New(rand.NewPCG(1, 1))
	s.addTopic(r, "a", 1, 1)
	s.addTopic(r, "b", 1, 1)
	s.doc.Accounts.Quotas = []core.Quota{{Principal: "User:app"}}
	s.doc.Groups = []manifest.Group{
		{Name: "both", Offsets: []manifest.Offset{{Topic: "a", Offset: 1}, {Topic: "b", Offset: 2}}, Settings: &topology.GroupSettingsChange{MaxDeliveries: new(3)}},
		{Name: "only-b", Offsets: []manifest.Offset{{Topic: "b", Offset: 2}}},
	}
	s.cut()
	p, err := restore.NewPlan(t.Context(), s.store, restore.Request{Topics: []string{"a"}, As: "b"}, restore.Target{})
	must(t, err)
	if got := fmt.Sprint(p.Groups); got != "[{both false [{b 0 1  []}] <nil> {0 0}}]" || !p.Shared.Accounts.IsZero() {
		t.Errorf("groups %s, accounts %+v", got, p.Shared.Accounts)
	}
	if notes := strings.Join(p.Notes, " "); !strings.Contains(notes, "--skip groups") {
		t.Errorf("notes %q do not mention the groups' lag", notes)
	}
	p, err = restore.NewPlan(t.Context(), s.store, restore.Request{SkipAccounts: true, SkipGroups: true}, restore.Target{})
	if err != nil || p.Groups != nil || !p.Shared.Accounts.IsZero() {
		t.Errorf("%+v, %v", p, err)
	}
}
