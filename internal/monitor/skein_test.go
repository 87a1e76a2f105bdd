package monitor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

func TestOnlyACompleteListDeletesAGroup(t *testing.T) {
	var outage atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if outage.Load() {
			w.Header().Set("Skein-Warning", "some groups or queues may be missing")
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"groups":[]}`)
	}))
	defer server.Close()
	source, err := newSkein(SkeinSettings{Brokers: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer source.api.Close()
	now := time.Now()
	state, err := lag.NewState(lag.Config{Cluster: "c", Now: func() time.Time { return now }})
	if err != nil {
		t.Fatal(err)
	}
	state.Observe(lag.Commits{Commits: []lag.Commit{{Group: "g", Topic: "t", Time: now, Order: 1}}})

	for _, partial := range []bool{true, false} {
		outage.Store(partial)
		for range 2 * lag.MissedRounds {
			now = now.Add(time.Minute)
			err := source.look(t.Context(), state)
			if err != nil {
				t.Fatal(err)
			}
		}
		kept := len(state.Groups()) == 1
		if kept != partial {
			t.Errorf("partial list: %t, but the groups are %q", partial, state.Groups())
		}
	}
}
