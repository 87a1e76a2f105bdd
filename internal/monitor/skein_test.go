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

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core/topology"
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

func TestLagOfAKafkaGroupWithoutCommitsIsUnknown(t *testing.T) {
	state, err := lag.NewState(lag.Config{Cluster: "c"})
	if err != nil {
		t.Fatal(err)
	}
	state.Observe(lag.Health{Up: true, Ready: true})
	held := topology.GroupPartition{Topic: "t", End: 5, Owner: "m", LagUnknown: true}
	for range 2 * lag.MissedRounds {
		observeGroup(&topology.GroupDetail{Name: "g", Partitions: []topology.GroupPartition{held}}, state)
		state.Observe(lag.RoundEnd{})
	}

	g, _ := state.Group("g")
	if g.Status != lag.OK || g.CheckKnown() != nil {
		t.Errorf("notifiers and Burrow's API get %+v, want OK", g)
	}
	if shown := g.WithUnknownLag(); shown.Status != lag.Unknown {
		t.Errorf("the console gets %+v, want UNKNOWN", shown)
	}
	series := []string{"skein_lag_records", "skein_lag_status", "skein_lag_unknown", "burrow_kafka_consumer_partition_lag"}
	if n := testutil.CollectAndCount(laghttp.NewCollector(state), series...); n != 0 {
		t.Errorf("%d series of %q, want none", n, series)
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
		fmt.Fprint(w, `{"groups":[{"name":"failing"},{"name":"gateway"},{"name":"marked","incomplete":true},{"name":"silent"},{"name":"partly"},{"name":"well"}]}`)
	case name == "groups":
		fmt.Fprint(w, `{"groups":[{"name":"deleted"},{"name":"failing"},{"name":"marked"},{"name":"omitted"},{"name":"partly"},{"name":"well"}]}`)
	case name == "deleted":
		w.WriteHeader(http.StatusNotFound)
	case name == "failing" && outage:
		w.WriteHeader(http.StatusServiceUnavailable)
	case name == "gateway":
		w.WriteHeader(http.StatusGatewayTimeout)
	case name == "silent":
		panic(http.ErrAbortHandler)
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
	create := func(source string) *Monitor {
		settings := fmt.Appendf(nil, "snapshots: %s\nclusters: {c: {%s}}", t.TempDir(), source)
		makers := Makers{Kafka: func(lag.KafkaSettings, zerolog.Logger) (lag.Source, error) { return &scripted{}, nil }}
		m, err := New(settings, makers, quiet)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	start := func() *Monitor { return create("skein: {brokers: ['" + server.URL + "']}") }
	reload := func(before *Monitor) *Monitor {
		m := start()
		m.takeOver(t.Context(), before)
		return m
	}
	restart := func(before *Monitor) *Monitor {
		before.save()
		m := start()
		m.settings.Snapshots = before.settings.Snapshots
		m.restore()
		return m
	}
	read := func(m *Monitor) *Monitor {
		c := m.clusters["c"]
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		if err := c.sources[0].Run(ctx, firstRound{c.state, stop}); err != nil {
			t.Fatal(err)
		}
		if len(m.unread()) > 0 {
			t.Error("the monitor is not ready after a round, so it sends no alerts")
		}
		return m
	}
	describe := func(m *Monitor, name string) string {
		g, _ := m.clusters["c"].state.Group(name)
		switch {
		case g.CheckKnown() != nil:
			return "unknown"
		case g.Incomplete:
			return fmt.Sprint("at least ", g.Lag)
		}
		return fmt.Sprint(g.Lag)
	}
	exportsPartial := func(m *Monitor) bool {
		collector := laghttp.NewCollector(m.clusters["c"].state)
		return testutil.CollectAndCount(collector, "skein_lag_source_partial") == 1
	}

	healthy := read(start())
	running := read(start())
	cluster.outage.Store(true)
	read(running)
	fresh := read(start())
	for _, test := range []struct {
		name    string
		monitor *Monitor
		want    string
	}{
		{"started", fresh, "at least 7"},
		{"started and reloaded", read(reload(fresh)), "at least 7"},
		{"started and reloaded twice", read(reload(reload(fresh))), "at least 7"},
		{"reloaded", read(reload(healthy)), "7"},
		{"reloaded twice", read(reload(reload(healthy))), "7"},
		{"restarted", read(restart(healthy)), "at least 7"}, // the group may have added a topic meanwhile
	} {
		if got := describe(test.monitor, "well"); got != test.want {
			t.Errorf("%s: the lag is %q, want %q", test.name, got, test.want)
		}
		if !exportsPartial(test.monitor) {
			t.Errorf("%s: the metrics do not show the outage", test.name)
		}
	}
	if exportsPartial(healthy) {
		t.Error("the metrics show an outage after a complete round")
	}
	if got := describe(reload(running), "failing"); got != "unknown" {
		t.Errorf("between a reload and its first round, an unknown lag became %q", got)
	}

	other := create("kafka: {servers: ['a:1']}")
	other.takeOver(t.Context(), running)
	if exportsPartial(other) {
		t.Error("a Kafka cluster inherited the outage of the Skein cluster that had its name")
	}
}
