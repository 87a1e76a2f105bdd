package subjects

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"pgregory.net/rapid"
)

func version(subject, text string) core.SchemaVersion {
	return core.SchemaVersion{Subject: subject, Identity: text[:min(len(text), 20)], Schema: core.Schema{Type: "AVRO", Text: text}}
}

func register(s *State, v core.SchemaVersion) (core.SchemaVersion, error) {
	v, c, err := s.Register(v, func() error { return nil })
	s.apply(c)
	return v, err
}

func codeOf(err error) core.SchemaCode {
	if e, ok := errors.AsType[*core.SchemaError](err); ok {
		return e.Code
	}
	return 0
}

func TestG2ImportKeepsTheMeaningOfIDs(t *testing.T) {
	s := newState()
	s.settings.set("", core.SubjectSettings{Mode: Import}, true)
	for _, step := range []struct {
		subject, text string
		id, number    int32
		want          core.SchemaCode
	}{
		{"a", "x", 7, 3, 0},
		{"a", "x", 7, 3, 0},
		{"b", "x", 7, 0, 0},
		{"a", "x", 8, 1, 0}, // equivalent schemas may have had different ids
		{"c", "y", 7, 1, core.OperationNotPermitted},
		{"a", "y", 9, 3, core.OperationNotPermitted},
		{"a", "y", 0, 0, core.OperationNotPermitted},
		{"z", "z", math.MaxInt32, 1, 0},
	} {
		v := version(step.subject, step.text)
		v.ID, v.Version = step.id, step.number
		if _, err := register(s, v); codeOf(err) != step.want {
			t.Errorf("%+v: %v", step, err)
		}
	}
	s.settings.set("", core.SubjectSettings{}, false)
	if v, err := register(s, version("d", "x")); v.ID != 7 {
		t.Errorf("a known schema got id %d: %v", v.ID, err)
	}
	if v, err := register(s, version("d", "new")); err == nil {
		t.Errorf("id %d follows the highest one", v.ID)
	}
}

func TestAFullRegistryKeepsSpaceForOthers(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	s, padding := newState(), strings.Repeat("x", 1<<20)
	var err error
	for i := 0; err == nil; i++ {
		v := version(fmt.Sprint("s", i), padding)
		v.Owner = "greedy"
		_, err = register(s, v)
	}
	if !errors.Is(err, ErrFull) || codeOf(err) != core.OperationNotPermitted || s.bytes > MaxBytes {
		t.Fatalf("at %d bytes: %v", s.bytes, err)
	}
	if _, err := register(s, version("modest", padding)); err != nil {
		t.Errorf("another principal: %v", err)
	}

	// A restore spans many changes, and ignores shares.
	set, restored, changes := s.Export(), newState(), 0
	set.Versions = set.Versions[:3]
	for ; ; changes++ {
		c, err := restored.Restore(set)
		if err != nil {
			t.Fatal(err)
		} else if c.IsZero() {
			break
		}
		if restored.apply(c); restored.lastID != s.lastID {
			t.Fatal("the first change did not reserve all ids")
		}
	}
	if restored.subjects.size != 3 || changes != 3 {
		t.Errorf("%d subjects after %d changes", restored.subjects.size, changes)
	}
}

func TestRestoreRejectsContradictions(t *testing.T) {
	s := newState()
	own, _ := register(s, version("a", "x"))
	for name, edit := range map[string]func(*core.SchemaVersion){
		"taken id":      func(v *core.SchemaVersion) { v.ID = own.ID },
		"taken version": func(v *core.SchemaVersion) { v.Subject = own.Subject },
		"no id":         func(v *core.SchemaVersion) { v.ID = 0 },
		"bad subject":   func(v *core.SchemaVersion) { v.Subject = "a\n" },
		"dangling":      func(v *core.SchemaVersion) { v.References = []core.SchemaReference{{Subject: "a", Version: 2}} },
	} {
		v := version("b", "y")
		v.ID, v.Version = 2, 1
		edit(&v)
		if c, err := s.Restore(core.SchemaSet{Versions: []core.SchemaVersion{own, v}}); err == nil || !c.IsZero() {
			t.Errorf("%s: got %+v, %v", name, c, err)
		}
	}
}

func TestSizeBoundsTheRecord(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.OneOf(rapid.String(), rapid.StringMatching(`[<"\\\t\n\x{2028}]{300}`))
		v := core.SchemaVersion{
			Subject: text.Draw(t, "subject"), Version: math.MaxInt32, ID: math.MaxInt32, Deleted: true, Identity: strings.Repeat("0", 64), Owner: text.Draw(t, "owner"),
			Schema: core.Schema{Type: "PROTOBUF", Text: text.Draw(t, "text"), References: []core.SchemaReference{{Name: text.Draw(t, "name"), Version: math.MaxInt32}}},
		}
		if encoded, _ := json.Marshal(v); int64(len(encoded)) > versionBytes(v) {
			t.Fatalf("%d bytes were counted as %d", len(encoded), versionBytes(v))
		}
	})
}

func TestStoredFormat(t *testing.T) {
	m := NewMachine(1 << 20)
	for _, record := range []string{
		`{"id":"A/0","versions":[{"subject":"a","version":1,"id":4,"schemaType":"AVRO","schema":"\"int\"","identity":"i","owner":"User:x"},` +
			`{"subject":"a","version":2,"id":5,"schemaType":"JSON","schema":"{}","identity":"j"}],"lastId":9}`,
		`{"id":"B","settings":{"":{"compatibility":"FULL","normalize":true,"mode":"READONLY"}},"subject":"a","delete":[1,2]}`,
		`{"id":"C","subject":"a","remove":[2]}`,
	} {
		if err := m.Apply([]byte(record)); err != nil {
			t.Fatal(err)
		}
	}
	const want = `{"versions":[{"subject":"a","version":1,"id":4,"schemaType":"AVRO","schema":"\"int\"","deleted":true,"identity":"i","owner":"User:x"}],` +
		`"settings":{"":{"compatibility":"FULL","normalize":true,"mode":"READONLY"}},"lastId":9,` +
		`"retired":[{"subject":"a","version":0,"id":5,"schemaType":"","schema":"","identity":"j"}]}`
	if got, _ := json.Marshal(m.state.Export()); string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
