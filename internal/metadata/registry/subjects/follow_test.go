package subjects

import (
	"fmt"
	"math"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

func imported(subject, text string, number, id int32) core.SchemaVersion {
	v := version(subject, text)
	v.Version, v.ID = number, id
	return v
}

// erase registers a schema and deletes it permanently.
func erase(s *State, text string) int32 {
	v, _ := register(s, version("erased", text))
	s.apply(Change{Subject: v.Subject, Remove: []int32{v.Version}})
	return v.ID
}

func restore(s *State, set core.SchemaSet) error {
	for {
		c, err := s.Restore(set)
		if err != nil || c.IsZero() {
			return err
		}
		s.apply(c)
	}
}

func TestG2DeletedIDsKeepTheirMeaning(t *testing.T) {
	original, fromSnapshot, fromBackup := newState(), newState(), newState()
	id := erase(original, "x")
	for _, c := range split(original.Export(), 1) {
		fromSnapshot.apply(c)
	}
	if err := restore(fromBackup, original.Export()); err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]*State{"original": original, "snapshot": fromSnapshot, "backup": fromBackup} {
		s.settings.set("", core.SubjectSettings{Mode: Import}, true)
		other := imported("a", "y", 1, id)
		_, byImport := register(s, other)
		_, _, byLink := s.Follow(other, true)
		if byRestore := restore(s, core.SchemaSet{Versions: []core.SchemaVersion{other}}); byImport == nil || byLink == nil || byRestore == nil {
			t.Errorf("%s: another schema under the id: import %v, link %v, restore %v", name, byImport, byLink, byRestore)
		}
		if _, err := register(s, imported("a", "x", 1, id)); err != nil || len(s.Retired(id)) > 0 {
			t.Errorf("%s: the same schema under the id: %v", name, err)
		}
	}
}

func TestForgottenIDsCannotBeImported(t *testing.T) {
	s := newState()
	kept, _ := register(s, version("kept", "x"))
	var last int32
	for i := range maxRetired + 1 {
		last = erase(s, fmt.Sprint(i))
	}
	restored := newState()
	if err := restore(restored, s.Export()); err != nil || dump(restored) != dump(s) || s.retired.byID.size > maxRetired {
		t.Fatalf("%d retired ids; the restore differs or fails: %v", s.retired.byID.size, err)
	}
	for _, c := range []struct {
		text string
		id   int32
		ok   bool
	}{{"x", kept.ID, true}, {"other", kept.ID + 1, false}, {fmt.Sprint(maxRetired), last, true}, {"other", last, false}, {"other", last + 1, true}} {
		if _, _, err := s.Follow(imported("a", c.text, 1, c.id), true); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// follow copies from into to, and returns the number of changes.
func follow(t *testing.T, to, from *State, spread int32, authoritative bool) (changes int) {
	t.Helper()
	var highest int32
	for v := range from.All() {
		highest = max(highest, v.ID)
	}
	to.apply(to.Reserve(highest, spread))
	for _, v := range from.Export().Versions {
		_, c, err := to.Follow(v, authoritative)
		if err != nil {
			t.Fatal(err)
		}
		if to.apply(c); !c.IsZero() {
			changes++
		}
	}
	return changes
}

func TestG6FailoverAndFailbackKeepEveryID(t *testing.T) {
	primary, standby := newState(), newState()
	add := func(s *State, text string) {
		if _, err := register(s, version("s", text)); err != nil {
			t.Fatal(err)
		}
	}
	add(primary, "first")
	follow(t, standby, primary, 1, true)
	add(primary, "never copied")
	add(standby, "after the failover")
	for round := range 4 { // the standby's link is still there
		if changes := follow(t, primary, standby, 2, true) + follow(t, standby, primary, 1, false); round > 1 && changes > 0 {
			t.Errorf("%d changes in round %d", changes, round)
		}
	}
	for _, s := range []*State{primary, standby} {
		latest, _ := s.Version("s", core.LatestVersion, false)
		if s.ids.size != 3 || s.ids.get(ScopedID{ID: 2}).schema.Text != "never copied" || latest.Text != "after the failover" {
			t.Errorf("got %s", dump(s))
		}
	}
	if primary.lastID == standby.lastID {
		t.Errorf("both continue after id %d", primary.lastID)
	}
	if c := primary.Reserve(math.MaxInt32-1, 5); c.LastID != math.MaxInt32 {
		t.Errorf("near the highest id, the reserve ends at %d", c.LastID)
	}
}

func TestFollowingASchemaThatWasDeletedAndRegisteredAgain(t *testing.T) {
	source, s := newState(), newState()
	source.put(imported("s", "x", 1, 7))
	follow(t, s, source, 0, true)
	source.apply(Change{Subject: "s", Delete: []int32{1}})
	source.put(imported("s", "x", 2, 7))
	follow(t, s, source, 0, true)
	if live, _ := s.Versions("s", false); len(live) != 1 || live[0].Version != 2 || follow(t, s, source, 0, true) > 0 {
		t.Errorf("got %s", dump(s))
	}
}

func TestFollowingKeepsLocalConfigs(t *testing.T) {
	s := newState()
	s.apply(Change{SchemaSet: core.SchemaSet{Settings: map[string]core.SubjectSettings{"own": {Compatibility: "FULL", Owner: "User:ann"}}}})
	for _, step := range []struct {
		subject, level, want string
		fails                bool
	}{{"", "BACKWARD", "", false}, {"a", "NONE", "NONE", false}, {"a", "", "", false}, {"own", "NONE", "FULL", true}, {"own", "", "FULL", false}} {
		c, err := s.FollowSettings(step.subject, core.SubjectSettings{Compatibility: step.level, Owner: "link"})
		if s.apply(c); s.settings.get(step.subject).Compatibility != step.want || (err != nil) != step.fails {
			t.Errorf("%+v: %+v, %v", step, s.settings.get(step.subject), err)
		}
	}
}
