package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"github.com/skeinmq/skein/internal/lag"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func quiet(LogSettings) zerolog.Logger { return zerolog.Nop() }

// TestAllMistakesTogether: each with its line.
func TestAllMistakesTogether(t *testing.T) {
	makers := Makers{Kafka: func(s lag.KafkaSettings, _ zerolog.Logger) (lag.Source, error) {
		return nil, errors.Join(
			&lag.SettingError{Key: "servers[1]", Err: errors.New("no port")}, &lag.SettingError{Key: "sasl.mechanism", Err: errors.New("GSSAPI is not allowed")},
		)
	}}
	makers.ZooKeeper = func(lag.ZooKeeperSettings, zerolog.Logger) (lag.Source, error) { return nil, errors.New("invalid") }
	_, err := New([]byte(`listen: 127.0.0.1:0
lisen: x
judge:
  intervals: many
  minimum-complete: 2
clusters:
  prod:
    kafka:
      servers:
        - a:1
        - b
      sasl:
        mechanism: GSSAPI
  empty: {}
  old:
    kafka: {servers: [a:1]}
    zookeeper: {servers: [z:1]}
notify:
  team:
    threshold: BAD
    groups: {allow: "("}
    http: {url: "{{.Oops"}
  nobody:
  typo:
    open: "{{.Result.Grup}}"
    http: {url: "http://x"}
  plain:
    over: "{{.Group}} is well"
    mail: {server: "x:25", from: a, to: [b]}
`), makers, quiet)
	var mistakes Mistakes
	if !errors.As(err, &mistakes) {
		t.Fatal(err)
	}
	var got []string
	for _, m := range mistakes {
		got = append(got, fmt.Sprintf("%d %s", m.Line, m.Key))
	}
	for _, want := range []string{
		"2 lisen", "4 judge.intervals", "5 judge.minimum-complete", "11 clusters.prod.kafka.servers[1]", "13 clusters.prod.kafka.sasl.mechanism", "14 clusters.empty",
		"17 clusters.old.zookeeper", "20 notify.team.threshold", "21 notify.team.groups.allow", "22 notify.team.http.url", "23 notify.nobody", "25 notify.typo.open", "28 notify.plain.over",
	} {
		if !slices.Contains(got, want) {
			t.Errorf("not reported: %s", want)
		}
	}
	if t.Failed() {
		t.Log(err)
	}
	for text, want := range map[string]string{"a: [": "did not find", "": "no cluster", "- 1": "expected a mapping", "clusters: {}\nclusters: {}": "already defined"} {
		if _, err := New([]byte(text), Makers{}, quiet); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

// TestGroupsPassAllFilters: those of all clusters, and those of their own.
func TestGroupsPassAllFilters(t *testing.T) {
	m, err := New([]byte(`listen: 127.0.0.1:0
judge: {groups: {allow: "^team-", deny: tmp}}
clusters:
  a: {skein: {brokers: [x]}, groups: {allow: b, deny: old}}
  b: {skein: {brokers: [x]}}
`), Makers{}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	for cluster, want := range map[string][]string{"a": {"team-b"}, "b": {"team-b", "team-b-old", "team-c"}} {
		s := m.clusters[cluster].state
		for _, g := range []string{"team-b", "team-c", "b", "team-b-old", "team-b-tmp"} {
			s.Observe(lag.Commits{Commits: []lag.Commit{{Group: g, Topic: "t", Offset: 1, Time: time.Now(), Order: 1}}})
		}
		if got := s.Groups(); !slices.Equal(got, want) {
			t.Errorf("cluster %s: %q, want %q", cluster, got, want)
		}
	}
}

// scripted is a source that fails once, and then shows a group that has stopped.
type scripted struct{ runs int }

func (s *scripted) Run(ctx context.Context, out lag.Sink) error {
	if s.runs++; s.runs == 1 {
		return errors.New("not yet")
	}
	now := time.Now()
	out.Observe(
		lag.Topics{Topics: []lag.Topic{{Name: "t", Partitions: 1}}},
		lag.Ends{At: now, Partitions: []lag.PartitionEnd{{Topic: "t", End: 100}}},
		lag.Commits{Commits: []lag.Commit{{Group: "g", Topic: "t", Offset: 30, Time: now.Add(-time.Hour), Order: 1}}},
		lag.Health{Up: true, Ready: true},
	)
	<-ctx.Done()
	return nil
}

func (*scripted) Written(_ context.Context, at []lag.Place) ([]time.Time, error) {
	return make([]time.Time, len(at)), nil
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b)
}

// TestMonitor goes from a source to the API, the metrics, a notification and a snapshot.
func TestMonitor(t *testing.T) {
	told := make(chan string, 1)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		told <- string(b)
	}))
	defer hook.Close()
	dir := t.TempDir()
	m, err := New(fmt.Appendf(nil, `
listen: 127.0.0.1:0
snapshots: %s
clusters:
  lab: {kafka: {servers: [a:1]}}
notify:
  team: {every: 50ms, http: {url: %q}}
`, dir, hook.URL), Makers{Kafka: func(lag.KafkaSettings, zerolog.Logger) (lag.Source, error) { return &scripted{}, nil }}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	addr, err := m.Listen()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()

	var message struct{ Group, Status, Cause string }
	if err := json.Unmarshal([]byte(<-told), &message); err != nil || message.Group != "g" || message.Status != "ERR" || !strings.Contains(message.Cause, "lag is 70") {
		t.Errorf("%+v, %v", message, err)
	}
	if status, body := get(t, "http://"+addr+"/v3/kafka/lab/consumer/g/lag"); status != 200 || !strings.Contains(body, `"status":"STOP"`) {
		t.Errorf("%d %s", status, body)
	}
	if status, body := get(t, "http://"+addr+"/metrics"); status != 200 || !strings.Contains(body, `burrow_kafka_consumer_lag_total{cluster="lab",consumer_group="g"} 70`) {
		t.Errorf("%d %s", status, body)
	}
	if status, _ := get(t, "http://"+addr+"/burrow/admin/ready"); status != 200 {
		t.Errorf("ready: %d", status)
	}
	http.DefaultClient.CloseIdleConnections()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "lab.lag")); err != nil || !strings.Contains(string(b), `"group":"g"`) {
		t.Errorf("snapshot %s, %v", b, err)
	}
}

func TestLooksSuitAllNotifiers(t *testing.T) {
	for _, c := range []struct {
		every []time.Duration
		want  time.Duration
	}{{nil, 0}, {[]time.Duration{0}, time.Minute}, {[]time.Duration{10 * time.Minute, 0}, time.Minute}, {[]time.Duration{0, time.Second}, time.Second}, {[]time.Duration{time.Hour}, time.Hour}} {
		notifiers := map[string]*Notify{}
		for i, every := range c.every {
			notifiers[fmt.Sprint(i)] = &Notify{Every: every}
		}
		if got := shortest(notifiers); got != c.want {
			t.Errorf("%v: %v, want %v", c.every, got, c.want)
		}
	}
}

// halfRead is a source that has read old commits, and no newer ones yet.
type halfRead struct{ read chan struct{} }

func (h halfRead) Run(ctx context.Context, out lag.Sink) error {
	out.Observe(
		lag.Health{Up: true},
		lag.Ends{At: time.Now(), Partitions: []lag.PartitionEnd{{Topic: "t", End: 100}}},
		lag.Commits{Commits: []lag.Commit{{Group: "g", Topic: "t", Offset: 30, Time: time.Now().Add(-time.Hour), Order: 1}}},
	)
	close(h.read)
	<-ctx.Done()
	return nil
}

// TestNobodyIsToldOfWhatIsHalfRead: groups seem to have stopped until their newest commits have been read.
func TestNobodyIsToldOfWhatIsHalfRead(t *testing.T) {
	told := make(chan string, 1000)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { told <- r.URL.Path }))
	defer hook.Close()
	half := halfRead{make(chan struct{})}
	m, err := New(fmt.Appendf(nil, `
listen: 127.0.0.1:0
clusters:
  half: {kafka: {servers: [half:1]}}
  whole: {kafka: {servers: [whole:1]}}
notify:
  team: {every: 20ms, remind: 1ms, http: {url: "%s/{{.Cluster}}"}}
`, hook.URL), Makers{Kafka: func(s lag.KafkaSettings, _ zerolog.Logger) (lag.Source, error) {
		if s.Servers[0] == "half:1" {
			return half, nil
		}
		return &scripted{runs: 1}, nil
	}}, quiet)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	<-half.read
	for looks := 0; looks < 3; looks++ { // the first one may have begun before
		if cluster := <-told; cluster != "/whole" {
			t.Errorf("told of a group in %s", cluster)
		}
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestSkeinSource reads a Skein cluster, whose first broker is away.
func TestSkeinSource(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.EscapedPath() {
		case "/v1/groups":
			fmt.Fprint(w, `{"groups":[{"name":"a/b","members":1,"topics":["t"],"lag":3}]}`)
		case "/v1/groups/a%2Fb":
			fmt.Fprint(w, `{"name":"a/b","members":[],"partitions":[{"topic":"t","partition":0,"committed":4,"start":0,"end":7,"lag":3,"owner":"c-1"},`+
				`{"topic":"t","partition":1,"committed":null,"start":0,"end":0}]}`)
		case "/v1/topic/t/partitions/0/records":
			fmt.Fprint(w, `{"records":[{"offset":4,"timestamp":1700000000000,"value":"x"}]}`)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer server.Close()
	s, err := newSkein(SkeinSettings{Brokers: []string{"127.0.0.1:1", server.URL}, Refresh: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	defer s.api.Close()
	state, err := lag.NewState(lag.Config{Cluster: "c"})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.look(t.Context(), state); err != nil {
		t.Fatal(err)
	}
	times, err := s.Written(t.Context(), []lag.Place{{Topic: "t", Offset: 4}, {Topic: "gone"}})
	if err != nil || times[0].UnixMilli() != 1_700_000_000_000 || !times[1].IsZero() {
		t.Errorf("written %v, %v", times, err)
	}
	if g, ok := state.Group("a/b"); !ok || g.Lag != 3 || g.Partitions[0].Member != "c-1" || g.Members != 1 {
		t.Errorf("%+v", g)
	}
}

// Unlike the commands, the monitor accepts a path prefix, fails over after an error response and
// does not pin the cluster id.
func TestSkeinSourceBehindAProxy(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Skein-Cluster-Id", "first")
		_, password, _ := r.BasicAuth()
		switch {
		case r.URL.Path != "/up/v1/groups":
			w.WriteHeader(http.StatusBadGateway)
		case password != "secret" || r.Header.Get("Skein-Cluster-Id") != "":
			t.Errorf("request headers %v", r.Header)
		default:
			fmt.Fprint(w, `{"groups":[]}`)
		}
	}))
	defer server.Close()
	base := "user:secret@" + server.Listener.Addr().String()
	s, err := newSkein(SkeinSettings{Brokers: []string{base + "/down", base + "/up/"}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.api.Close()
	if _, _, err := s.api.Groups(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestImportBurrow(t *testing.T) {
	text, left, err := ImportBurrow("", []byte(`
[general]
pidfile="burrow.pid"
[logging]
level="warn"
[zookeeper]
servers=["z:2181"]
timeout=6
root-path="/burrow"
[client-profile.p]
client-id="x"
kafka-version="2.8.0"
tls="t"
sasl="s"
[tls.t]
cafile="/ca.pem"
noverify=true
[sasl.s]
username="u"
password="pw"
handshake-first=true
[httpserver.default]
address=":8000"
[storage.default]
class-name="inmemory"
intervals=15
min-distance=1
[cluster.Prod]
class-name="kafka"
servers=["k:9092"]
client-profile="p"
topic-refresh=120
[consumer.prod]
class-name="kafka"
cluster="Prod"
servers=["k:9092"]
client-profile="p"
group-denylist="^console-"
offsets-topic="__offsets"
backfill-earliest=true
[consumer.old]
class-name="kafka_zk"
cluster="prod"
servers=["z:2181"]
zookeeper-path="/kafka"
group-denylist="^test-"
[notifier.team]
class-name="http"
interval=30
threshold=3
send-close=true
url-open="http://x/{{.Group}}"
template-open="open.tmpl"
[notifier.team.extras]
a="b"
[notifier.post]
class-name="email"
server="mail"
port=25
from="a@x"
to="b@x, c@x"
template-open="open.tmpl"
`))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"consumer.prod.backfill-earliest", "general.pidfile", "sasl.s.handshake-first"}
	if !slices.Equal(left, want) {
		t.Errorf("left %q, want %q", left, want)
	}
	s, err := Read(text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	c := s.Clusters["Prod"]
	if c == nil || c.Kafka.TLS == nil || !c.Kafka.TLS.NoVerify || c.Kafka.SASL.Mechanism != "PLAIN" || c.Kafka.TopicRefresh != 2*time.Minute ||
		c.Kafka.OffsetsTopic != "__offsets" || c.ZooKeeper.Path != "/kafka" || c.KafkaGroups[0].Deny != "^console-" || c.ZooKeeperGroups[0].Deny != "^test-" {
		t.Errorf("cluster %+v\n%s", c, text)
	}
	if n := s.Notify["team"]; n.Threshold != "ERR" || n.Every != 30*time.Second || n.Remind != 30*time.Second || !*n.Close || *n.Once || n.Extras["a"] != "b" {
		t.Errorf("notifier %+v\n%s", n, text)
	}
	if m := s.Notify["post"].Mail; m.Server != "mail:25" || !slices.Equal(m.To, []string{"b@x", "c@x"}) {
		t.Errorf("mail %+v", m)
	}
	if s.Listen != ":8000" || s.Judge.Intervals != 15 || s.Lease.Path != "/burrow" || s.Log.Level != "warn" {
		t.Errorf("%s", text)
	}
}

// TestImportBurrowForms: what stands in many a burrow.toml in another form than in the one that comes with Burrow.
func TestImportBurrowForms(t *testing.T) {
	const cluster = "[cluster.c]\nclass-name=\"kafka\"\nservers=[\"k:9092\"]\n"
	for name, c := range map[string]struct {
		toml string
		want func(s *Settings) bool
	}{
		"old names of filters": {
			"[storage.s]\ngroup-whitelist=\"^a\"\ngroup-blacklist=\"tmp\"\n[consumer.c]\nclass-name=\"kafka\"\ncluster=\"c\"\ngroup-blacklist=\"^console-\"\n",
			func(s *Settings) bool {
				return s.Judge.Groups == Names{"^a", "tmp"} && s.Clusters["c"].KafkaGroups[0].Deny == "^console-"
			},
		},
		"old commits come later": {
			"[consumer.c]\nclass-name=\"kafka\"\ncluster=\"c\"\nstart-latest=true\nbackfill-earliest=true\n",
			func(s *Settings) bool { return !s.Clusters["c"].Kafka.StartLatest },
		},
		"a number as text, and another name of a level": {
			"[logging]\nlevel=\"WARNING\"\n[notifier.n]\nclass-name=\"http\"\nthreshold=\"3\"\n",
			func(s *Settings) bool { return s.Log.Level == "warn" && s.Notify["n"].Threshold == "ERR" },
		},
	} {
		t.Run(name, func(t *testing.T) {
			text, left, err := ImportBurrow("", []byte(cluster+c.toml))
			if err != nil || len(left) > 0 {
				t.Fatalf("%v, left %q", err, left)
			}
			if s, err := Read(text); err != nil || !c.want(s) {
				t.Errorf("%v\n%s", err, text)
			}
		})
	}
}
