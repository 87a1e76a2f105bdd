package monitor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/skeinmq/skein/internal/transport/laghttp"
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

func TestUnreadableGroupDoesNotHideTheOthers(t *testing.T) {
	var outage atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		name := path.Base(r.URL.Path)
		isUnreadable := outage.Load() && name == "failing"
		switch {
		case name == "groups":
			fmt.Fprintf(w, `{"groups":[{"name":"deleted"},{"name":"failing"},{"name":"listed","incomplete":%t},{"name":"well"}]}`, outage.Load())
		case name == "deleted":
			w.WriteHeader(http.StatusNotFound)
		case isUnreadable:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			fmt.Fprintf(w, `{"name":%q,"partitions":[{"topic":"t","partition":0,"committed":3,"end":10,"owner":"m"}]}`, name)
		}
	}))
	defer server.Close()
	source, err := newSkein(SkeinSettings{Brokers: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer source.api.Close()
	state, err := lag.NewState(lag.Config{Cluster: "c"})
	if err != nil {
		t.Fatal(err)
	}
	pages := console.Mount(console.Config{Lag: map[string]console.LagSource{"c": laghttp.Local{State: state}}}, nil)

	// The first outage precedes any sample, and the second follows one.
	for round, isOutage := range []bool{true, false, true, false} {
		outage.Store(isOutage)
		err := source.look(t.Context(), state)
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		groups := state.All()
		if len(groups) != 3 {
			t.Fatalf("round %d: got the groups %q", round, state.Groups())
		}
		for _, g := range groups {
			wantKnown := !isOutage || g.Group == "well"
			isKnown := g.CheckKnown() == nil
			if isKnown != wantKnown {
				t.Errorf("round %d: the lag of %s is known: %t", round, g.Group, isKnown)
			}
			if isKnown && g.Lag != 7 {
				t.Errorf("round %d: %s has a lag of %d, want 7", round, g.Group, g.Lag)
			}
			page := httptest.NewRecorder()
			pages.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/ui/group?group="+g.Group, nil))
			if (page.Code == http.StatusServiceUnavailable) == wantKnown {
				t.Errorf("round %d: the page of %s has the status %d", round, g.Group, page.Code)
			}
		}
	}
}
