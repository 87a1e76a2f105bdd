package auth

import (
	"encoding/json"
	"testing"
)

func TestA15DocumentRecordsRemovals(t *testing.T) {
	const ann, quota = `"users":{"ann":{}}`, `"quotas":[{"principal":"User:ann"}]`
	for name, c := range map[string]struct {
		before, after string
		want          bool
	}{
		"no account yet":                  {`{}`, `{}`, false},
		"the first user":                  {`{}`, `{` + ann + `}`, false},
		"an addition":                     {`{"removals":"none",` + ann + `}`, `{` + ann + `,` + quota + `}`, false},
		"a widened ACL":                   {`{"removals":"none","acls":[{"name":"t","excludeConfigs":true}]}`, `{"acls":[{"name":"t"}]}`, false},
		"a removed user":                  {`{"removals":"none",` + ann + `}`, `{}`, true},
		"a removed quota":                 {`{"removals":"none",` + quota + `}`, `{}`, true},
		"an addition after a removal":     {`{"removals":"some"}`, `{` + ann + `}`, true},
		"an addition to 0.10.0's users":   {`{` + ann + `}`, `{` + ann + `,` + quota + `}`, true},
		"the removal of 0.10.0's account": {`{` + quota + `}`, `{}`, true},
	} {
		var old, d document
		if err := json.Unmarshal([]byte(c.before), &old); err != nil {
			t.Fatal(err)
		}
		d.Removals = old.Removals
		if err := json.Unmarshal([]byte(c.after), &d); err != nil {
			t.Fatal(err)
		}
		d.recordRemovals(&old)
		if got := d.mayHaveRemovals(); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestA15LostChangesCountAsRemovals(t *testing.T) {
	encoded, err := markUnreviewed([]byte(`{"removals":"none","users":{"ann":{}}}`))
	wantErr(t, err, nil)
	var d document
	wantErr(t, json.Unmarshal(encoded, &d), nil)
	d.Unreviewed = false // as after the approval
	if !d.mayHaveRemovals() {
		t.Error("a restore could bring back what the lost changes removed")
	}
}
