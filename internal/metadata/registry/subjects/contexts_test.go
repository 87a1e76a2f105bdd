package subjects

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"pgregory.net/rapid"
)

// TestG5SharedIDs imports and removes schemas in three contexts. A record that was written with a
// version of its topic's subject, in any context, must resolve to that schema or to none.
func TestG5SharedIDs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newState()
		s.settings.set(GlobalContext, core.SubjectSettings{Mode: Import}, true)
		pick := func(options ...string) string { return rapid.SampledFrom(options).Draw(t, "choice") }
		for range 12 {
			v := version(pick("", ":.x:", ":.y:")+pick("a", "b"), pick("one", "two"))
			v.ID = rapid.Int32Range(1, 2).Draw(t, "id")
			if _, err := register(s, v); err != nil {
				s.apply(Change{Subject: v.Subject, Remove: []int32{1, 2}})
			}
		}
		snapshot := newState()
		snapshot.apply(Change{SchemaSet: s.Export()})
		for v := range s.All() {
			same := snapshot.Select(func(other *core.SchemaVersion) bool { return other.ID == v.ID })
			context, name := Split(v.Subject)
			if got := s.InScope(same, AnyContext+name); Agree(got) && got[0].Identity != v.Identity {
				t.Fatalf("a record of %+v is decoded with %+v", v, got[0])
			}
			if got := s.InScope(same, Explicit(context)); !Agree(got) || got[0].Identity != v.Identity {
				t.Fatalf("the id of %+v has %+v in its context", v, got)
			}
			shared := slices.ContainsFunc(same, func(other core.SchemaVersion) bool { return IDOf(other) != IDOf(*v) }) || len(s.Retired(v.ID)) > 0
			if s.Shared(v.ID) != shared || snapshot.Shared(v.ID) != shared {
				t.Fatalf("Shared(%d) is not %t with %+v", v.ID, shared, same)
			}
		}
	})
}
