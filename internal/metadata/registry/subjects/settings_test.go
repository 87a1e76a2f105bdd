package subjects

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

func TestGrowingSettingsUseTheShare(t *testing.T) {
	s := newState()
	s.charge("greedy", MaxBytes-1<<20)
	large := core.SubjectSettings{Owner: "greedy"}
	large.DefaultMetadata = core.JSONObject(`{"sensitive":["` + strings.Repeat("x", 200<<10) + `"]}`)
	for i := range 8 {
		subject := fmt.Sprint("s", i)
		s.apply(Change{SchemaSet: core.SchemaSet{Settings: map[string]core.SubjectSettings{subject: {Compatibility: "NONE", Owner: "modest"}}}})
		c, err := s.Configure(subject, large, false)
		if errors.Is(err, ErrFull) {
			return
		}
		s.apply(c)
	}
	t.Errorf("settings grew to %v", s.held)
}

func TestOptionsAreStoredAndRestored(t *testing.T) {
	const settings = `"settings":{"":{"compatibilityGroup":"g","defaultMetadata":{"sensitive":["a"]},"overrideMetadata":{"sensitive":["b"]},` +
		`"defaultRuleSet":{"enableAt":"ALL"},"overrideRuleSet":{"enableAt":"NONE"}},"a":{"alias":"b"}}`
	m, restored := NewMachine(1<<20), newState()
	if err := m.Apply([]byte(`{"id":"A",` + settings + `}`)); err != nil {
		t.Fatal(err)
	}
	var set core.SchemaSet
	indented, _ := json.MarshalIndent(m.state.Export(), "", " ")
	if err := json.Unmarshal(indented, &set); err != nil {
		t.Fatal(err)
	}
	c, err := restored.Restore(set)
	restored.apply(c)
	if got, _ := json.Marshal(restored.Export()); err != nil || string(got) != "{"+settings+"}" || restored.bytes != m.state.bytes {
		t.Errorf("restored %s: %v", got, err)
	}
	if _, inherited := restored.Settings("other"); inherited.SubjectOptions != restored.settings.get("").SubjectOptions {
		t.Errorf("inherited %+v", inherited)
	}
	if _, err := restored.Restore(core.SchemaSet{Settings: map[string]core.SubjectSettings{"b": {SubjectOptions: core.SubjectOptions{Alias: "a"}}}}); err == nil {
		t.Error("restored a loop of aliases")
	}
}
