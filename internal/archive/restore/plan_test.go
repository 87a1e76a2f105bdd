package restore_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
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
		{req: restore.Request{At: first.Time}, cluster: "a third", topics: imported("kept", topology.ImportRestoring, first.Key), want: "first kept:resume"},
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

func TestRetiredTopicIsRestoredOnlyByName(t *testing.T) {
	const retired, own = "__deleted.t.00000001", "__deleted.own.00000002"
	s := newSource(t)
	r := rand.New(rand.NewPCG(1, 1))
	s.addTopic(r, retired, 1, 1)
	s.addTopic(r, own, 1, 1) // a user has created it
	id := s.doc.Topics[0].ID
	s.retired = []string{id}
	s.doc.Groups = []manifest.Group{{Name: "g", Offsets: []manifest.Offset{{Topic: retired}}}}
	info := s.cut()
	unfinished := topology.Topic{Name: retired, Import: topology.TopicImport{State: topology.ImportRestoring, Source: info.Key, SourceID: id}}
	for _, c := range []struct {
		named    []string
		existing []topology.Topic
		want     []restore.Action
	}{
		{want: []restore.Action{restore.SkipRetired, restore.Create}},
		{existing: []topology.Topic{{Name: retired}}, want: []restore.Action{restore.SkipRetired, restore.Create}},
		{named: []string{retired}, want: []restore.Action{restore.Create}},
		{existing: []topology.Topic{unfinished}, want: []restore.Action{restore.Resume, restore.Create}},
	} {
		p, err := restore.NewPlan(t.Context(), s.store, restore.Request{Topics: c.named}, restore.Target{Topics: c.existing})
		must(t, err)
		var got []restore.Action
		for _, topic := range p.Topics {
			got = append(got, topic.Action)
		}
		isSkipped := c.want[0] == restore.SkipRetired
		isExplained := strings.Contains(fmt.Sprint(p.Notes), "use --topic")
		hasOffsets := len(p.Groups) > 0
		if !slices.Equal(got, c.want) || isExplained != isSkipped || hasOffsets == isSkipped {
			t.Errorf("%+v: the plan has %q, the groups %+v and the notes %q", c, got, p.Groups, p.Notes)
		}
	}
}

// chosen returns the name of the cut that a request selects, or the error.
func chosen(s *source, names map[string]string, req restore.Request, target restore.Target) string {
	p, err := restore.NewPlan(s.t.Context(), s.store, req, target)
	if err != nil {
		return err.Error()
	}
	return "cut " + names[p.Cut.Key]
}

func TestA15PlanNeverGuessesBetweenClusters(t *testing.T) {
	s, r := newSource(t), rand.New(rand.NewPCG(1, 1))
	s.addTopic(r, "both", 1, 1)
	s.addTopic(r, "theirs", 1, 1)
	old := s.cut()
	s.cluster, s.doc = "new", manifest.Document{}
	blank := s.cut()
	s.addTopic(r, "both", 1, 1)
	s.addTopic(r, "ours", 1, 1)
	own := s.cut()
	s.doc = manifest.Document{} // the topics are deleted
	names := map[string]string{old.Key: "old", own.Key: "own", s.cut().Key: "emptied"}
	recovered := []topology.Topic{{Name: "other", Import: topology.TopicImport{State: topology.ImportDone, Source: old.Key}}}
	const asks = "choose one with --cluster"
	for _, c := range []struct {
		req    restore.Request
		topics []topology.Topic
		want   string
	}{
		{want: asks},
		{req: restore.Request{SkipExisting: true}, topics: recovered, want: asks},
		{req: restore.Request{At: blank.Time}, want: asks},
		{req: restore.Request{At: old.Time}, want: `to restore into is "new"`},
		{req: restore.Request{Topics: []string{"both"}}, topics: recovered, want: asks},
		{req: restore.Request{Topics: []string{"both"}, At: old.Time}, topics: recovered, want: asks},
		{req: restore.Request{Topics: []string{"both"}, Cluster: "new"}, want: "cut own"},
		{req: restore.Request{Topics: []string{"both"}, Cluster: "old"}, want: "cut old"},
		{req: restore.Request{Topics: []string{"ours"}}, want: "cut own"},
		{req: restore.Request{Topics: []string{"theirs"}}, want: asks},
		{req: restore.Request{Topics: []string{"theirs"}}, topics: recovered, want: "cut old"},
	} {
		if got := chosen(s, names, c.req, restore.Target{Cluster: "new", Topics: c.topics}); !strings.Contains(got, c.want) {
			t.Errorf("%+v with %+v:\n got %s\nwant %s", c.req, c.topics, got, c.want)
		}
	}
}

func TestA15PlanNeverGuessesBetweenTopicsOfOneName(t *testing.T) {
	s, r := newSource(t), rand.New(rand.NewPCG(1, 1))
	s.addTopic(r, "stable", 1, 1)
	damaged := s.cut()
	must(t, s.store.Put(t.Context(), damaged.Key, []byte("damaged")))
	var last []cut.Info // of each topic named orders
	var deleted cut.Info
	names, choices := map[string]string{}, ""
	for i := range 3 {
		s.addTopic(r, "orders", 1, 1)
		for range 4 {
			s.cut()
		}
		last = append(last, s.cut())
		l := s.log(s.doc.Topics[1], 0)
		choices = fmt.Sprintf("\n  --at %s for the one with %d offsets", cut.FormatTime(last[i].Time), l.End-l.Start) + choices
		s.doc.Topics = s.doc.Topics[:1]
		deleted = s.cut()
		names[last[i].Key], names[deleted.Key] = fmt.Sprint(i), "without orders"
	}
	orders := []string{"orders"}
	for _, c := range []struct {
		req  restore.Request
		want string
	}{
		{restore.Request{Topics: orders}, choices},
		{restore.Request{Topics: orders, As: "copy"}, choices},
		{restore.Request{Topics: []string{"stable", "orders"}}, choices},
		{restore.Request{Topics: orders, At: deleted.Time}, choices},
		{restore.Request{Topics: orders, At: last[0].Time}, "cut 0"},
		{restore.Request{Topics: orders, At: last[0].Time.Add(time.Minute)}, "cut 0"},
		{restore.Request{Topics: orders, At: last[2].Time}, "cut 2"},
		{restore.Request{Topics: []string{"stable"}}, "cut without orders"},
		{restore.Request{At: damaged.Time}, "Use --at with a time before"},
	} {
		if got := chosen(s, names, c.req, restore.Target{}); !strings.Contains(got, c.want) {
			t.Errorf("%+v:\n got %s\nwant %s", c.req, got, c.want)
		}
	}
}

func TestPlanOfAnOldTopicReadsTwoCuts(t *testing.T) {
	s := newSource(t)
	s.addTopic(rand.New(rand.NewPCG(1, 1)), "a", 1, 1)
	for range 20 {
		s.cut()
	}
	_, err := restore.NewPlan(t.Context(), s.store, restore.Request{Topics: []string{"a"}}, restore.Target{})
	if n := s.store.Requests(storetest.OpGet); err != nil || n != 2 {
		t.Errorf("%d requests, %v", n, err)
	}
}

func TestPlanPinsItsCutOrWarns(t *testing.T) {
	s := newSource(t)
	s.doc.Schemas.Versions = []core.SchemaVersion{{Subject: "s", Version: 1, ID: 1}}
	info := s.cut()
	pins := func() []cut.StoredPin {
		pins, err := cut.ListPins(t.Context(), s.store, s.cluster)
		must(t, err)
		return pins
	}
	p, err := restore.NewPlan(t.Context(), s.store, restore.Request{Pin: true}, restore.Target{})
	if must(t, err); len(pins()) != 1 || !pins()[0].Cut.Equal(info.Time) || p.Notes != nil {
		t.Errorf("pins %v, notes %q", pins(), p.Notes)
	}
	p.Release()
	if _, err := restore.NewPlan(t.Context(), s.store, restore.Request{Pin: true}, restore.Target{SchemasErr: io.EOF}); err == nil || pins() != nil {
		t.Errorf("after a release and a failed plan: pins %v, error %v", pins(), err)
	}
	s.store.SetFaults(func(op storetest.Op, _ string) storetest.Fault {
		if op == storetest.OpPut {
			return storetest.Fail
		}
		return storetest.None
	})
	p, err = restore.NewPlan(t.Context(), s.store, restore.Request{Pin: true}, restore.Target{})
	if must(t, err); !strings.Contains(fmt.Sprint(p.Notes), "raise backup-retention") {
		t.Errorf("notes %q", p.Notes)
	}
	p.Release()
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
	if got := fmt.Sprint(p.Groups); got != "[{both false [{b 0 1  [] null <nil>}] <nil> {0 0} <nil>}]" || !p.Shared.Accounts.IsZero() {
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
