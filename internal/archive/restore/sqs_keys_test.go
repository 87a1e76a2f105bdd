package restore

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Release 0.4.0 would accept the keys and drop their seeds, so the plan must stop first.
func TestSQSKeysAreRestoredOnlyAtLevel6(t *testing.T) {
	store := storetest.NewMemory()
	c := &cut.Cut{Cluster: "source", Time: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)}
	c.Document.Accounts.Tokens = map[string]json.RawMessage{"id": []byte(`{"sqs":true}`)}
	if _, err := cut.Write(t.Context(), store, c); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		level        topology.FeatureLevel
		skipAccounts bool
		want         error
	}{
		{topology.Level5, false, topology.ErrConflict},
		{topology.Level5, true, nil},
		{topology.Level6, false, nil},
	} {
		request := Request{Cluster: c.Cluster, SkipAccounts: test.skipAccounts}
		_, err := NewPlan(t.Context(), store, request, Target{Cluster: "target", Level: test.level})
		if !errors.Is(err, test.want) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}
