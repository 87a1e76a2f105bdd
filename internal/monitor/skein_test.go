package monitor

import (
	"context"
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

// partlyDownCluster serves groups that an outage affects in different ways. Only "well" stays readable.
type partlyDownCluster struct{ outage atomic.Bool }

func (c *partlyDownCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const partition = `{"topic":%q,"partition":0,"committed":3,"end":10,"owner":"m"}`
	outage := c.outage.Load()
	name := path.Base(r.URL.Path)
	w.Header().Set("Content-Type", "application/json")
	if outage {
		w.Header().Set("Skein-Warning", "some groups or queues may be missing")
	}
	switch {
	case name == "groups" && outage:
		fmt.Fprint(w, `{"groups":[{"name":"failing"},{"name":"marked","incomplete":true},{"name":"partly"},{"name":"well"}]}`)
	case name == "groups":
		fmt.Fprint(w, `{"groups":[{"name":"deleted"},{"name":"failing"},{"name":"marked"},{"name":"omitted"},{"name":"partly"},{"name":"well"}]}`)
	case name == "deleted":
		w.WriteHeader(http.StatusNotFound)
	case name == "failing" && outage:
		w.WriteHeader(http.StatusServiceUnavailable)
	case name == "partly" && !outage:
		fmt.Fprintf(w, `{"name":%q,"partitions":[`+partition+`,`+partition+`]}`, name, "t", "u")
	default:
		fmt.Fprintf(w, `{"name":%q,"partitions":[`+partition+`]}`, name, "t")
	}
}

func TestWhatARoundCannotReadIsUnknown(t *testing.T) {
	var cluster partlyDownCluster
	server := httptest.NewServer(&cluster)
	defer server.Close()
	dead := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer dead.Close()
	source, err := newSkein(SkeinSettings{Brokers: []string{server.URL, dead.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer source.api.Close()
	state, err := lag.NewState(lag.Config{Cluster: "c"})
	if err != nil {
		t.Fatal(err)
	}
	view := laghttp.Local{State: state}
	pages := console.Mount(console.Config{Lag: map[string]console.LagSource{"c": view}}, nil)
	describe := func(name string) string {
		g, found := state.Group(name)
		page := httptest.NewRecorder()
		pages.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/ui/group?group="+name, nil))
		switch {
		case g.CheckKnown() != nil:
			return fmt.Sprint("unknown, ", page.Code)
		case !found:
			return fmt.Sprint("absent, ", page.Code)
		case g.Incomplete:
			return fmt.Sprint("at least ", g.Lag)
		}
		return fmt.Sprint(g.Lag)
	}

	const unknown = "unknown, 503"
	const absent = "absent, 404"
	healthy := map[string]string{"failing": "7", "marked": "7", "omitted": "7", "partly": "14", "well": "7", "deleted": absent}
	for round, step := range []struct {
		outage bool
		want   map[string]string
	}{
		{true, map[string]string{"failing": unknown, "marked": unknown, "omitted": unknown, "partly": "at least 7", "well": "at least 7"}},
		{false, healthy},
		{true, map[string]string{"failing": unknown, "marked": unknown, "omitted": unknown, "partly": unknown, "well": "7", "deleted": unknown}},
		{false, healthy},
	} {
		cluster.outage.Store(step.outage)
		err := source.look(t.Context(), state)
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		_, partial := view.Groups(t.Context())
		if (partial != nil) != step.outage {
			t.Errorf("round %d: the list's error is %v", round, partial)
		}
		for name, want := range step.want {
			got := describe(name)
			if got != want {
				t.Errorf("round %d: the lag of %s is %q, want %q", round, name, got, want)
			}
		}
	}
}

// firstRound runs a source until it has reported its health.
type firstRound struct {
	*lag.State
	stop context.CancelFunc
}

func (f firstRound) Observe(seen ...lag.Observation) {
	f.State.Observe(seen...)
	if _, isHealth := seen[0].(lag.Health); isHealth {
		f.stop()
	}
}

func TestMonitorStartsAndReloadsDuringAnOutage(t *testing.T) {
	var cluster partlyDownCluster
	server := httptest.NewServer(&cluster)
	defer server.Close()
	restore := func(previous *lag.State) *lag.State {
		state, err := lag.NewState(lag.Config{Cluster: "c"})
		if err != nil {
			t.Fatal(err)
		}
		if previous == nil {
			return state
		}
		snapshot, err := previous.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		if err := state.Restore(snapshot); err != nil {
			t.Fatal(err)
		}
		return state
	}
	start := func(previous *lag.State) *lag.State {
		source, err := newSkein(SkeinSettings{Brokers: []string{server.URL}})
		if err != nil {
			t.Fatal(err)
		}
		state := restore(previous)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		if err := source.Run(ctx, firstRound{state, stop}); err != nil {
			t.Fatal(err)
		}
		return state
	}

	healthy := start(nil)
	cluster.outage.Store(true)
	fresh := start(nil)
	for _, test := range []struct {
		name         string
		state        *lag.State
		isIncomplete bool
	}{
		{"started", fresh, true},
		{"started and reloaded", start(fresh), true},
		{"started and reloaded twice before a round", start(restore(fresh)), true},
		{"reloaded", start(healthy), false},
		{"reloaded twice before a round", start(restore(healthy)), false},
	} {
		if !test.state.Report().Health.Ready {
			t.Errorf("%s: the monitor is not ready, so it sends no alerts", test.name)
		}
		g, _ := test.state.Group("well")
		if g.Lag != 7 || g.Incomplete != test.isIncomplete {
			t.Errorf("%s: lag %d, incomplete: %t; want 7 and %t", test.name, g.Lag, g.Incomplete, test.isIncomplete)
		}
	}
}
