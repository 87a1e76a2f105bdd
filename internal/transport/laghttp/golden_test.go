package laghttp

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/lag"
)

// capture is a request to Burrow and its answer.
type capture struct {
	Name, Method, Path string
	Status             int
	ContentType        *string         `json:"content_type"`
	Request            json.RawMessage `json:"request_body"`
	Location, Allow    string
	Body               any
	Text               *string  `json:"body_text"`
	Lines              []string `json:"body_lines"`
}

// lab is the scenario of the captures: six rounds, 1.3 seconds apart.
type lab struct {
	*lag.State
	now   time.Time
	order int64
}

func newLab(t *testing.T) *lab {
	l := &lab{now: time.Unix(1_796_001_100, 0)}
	s, err := lag.NewState(lag.Config{Cluster: "lab", Limits: lag.Limits{Intervals: 5, Strict: true}, EmptyGrace: 5 * time.Second, Now: func() time.Time { return l.now }})
	if err != nil {
		t.Fatal(err)
	}
	l.State = s
	s.Observe(lag.Topics{Topics: []lag.Topic{{Name: "orders", Partitions: 2}, {Name: "doomed", Partitions: 1}, {Name: "__consumer_offsets", Partitions: 4}}})
	rewind := []int64{10, 20, 30, 40, 15, 20}
	for round := range int64(6) {
		end := 110 + 10*round
		s.Observe(lag.Ends{Partitions: []lag.PartitionEnd{{Topic: "orders", End: end}, {Topic: "orders", Partition: 1, End: end}, {Topic: "doomed", End: 5}}})
		l.commit("g-ok", "orders", 0, end, 0)
		l.commit("g-ok", "orders", 1, end, 0)
		l.commit("g-warn", "orders", 0, 10+5*round, 0)
		l.commit("g-stall", "orders", 0, 20, 0)
		l.commit("g-rewind", "orders", 0, rewind[round], 0)
		if round < 2 {
			l.commit("g-partial", "orders", 0, 50+round, 0)
		}
		l.commit("g-stop", "orders", 0, 30+round, 300*time.Second)
		l.commit("g/slash", "orders", 0, end, 0)
		l.commit("g space", "orders", 0, end, 0)
		l.commit("g-doomed", "doomed", 0, 2, 0)
		l.now = l.now.Add(1300 * time.Millisecond)
	}
	s.Observe(lag.Members{Group: "g-ok", Members: []lag.Member{{
		ID: "m", ClientID: "client-a", Host: "/10.1.2.3", Partitions: []lag.TopicPartitions{{Topic: "orders", Partitions: []int32{0, 1}}},
	}}})
	s.Observe(lag.Health{Up: true, Ready: true})
	return l
}

func (l *lab) commit(group, topic string, partition int32, offset int64, ago time.Duration) {
	l.order++
	l.Observe(lag.Commits{Commits: []lag.Commit{{
		Group: group, Topic: topic, Partition: partition, Offset: offset, Order: l.order, Time: l.now.Add(-ago),
	}}})
}

// different are the captures that our answers differ from on purpose, and the status that we answer with.
var different = map[string]int{
	"24-status-slash-escaped":             200, // a group "g/slash" can be asked for
	"27-own-progress":                     404, // the monitor's own progress is no group
	"71-after-topic-delete-group-status":  404, // a group without topics goes
	"71b-after-topic-delete-group-detail": 404,
	"73-after-offset-tombstone":           404, // a deleted position counts
	"82-deleted-consumer-status-cached":   404, // no answer from before a deletion
}

func TestGoldenCaptures(t *testing.T) {
	b, err := os.ReadFile("../../lag/testdata/http-golden.json")
	if err != nil {
		t.Fatal(err)
	}
	var golden struct{ Captures []capture }
	if err := json.Unmarshal(b, &golden); err != nil {
		t.Fatal(err)
	}
	l := newLab(t)
	defer zerolog.SetGlobalLevel(zerolog.GlobalLevel())
	zerolog.SetGlobalLevel(zerolog.DebugLevel)
	registry := prometheus.NewRegistry()
	registry.MustRegister(NewCollector(l.State))
	settings := map[string]any{"class-name": "kafka"}
	api := New(Config{
		Clusters: map[string]Cluster{"lab": Local{l.State}}, AllowOrigin: "*",
		Modules: map[string]map[string]any{
			"cluster": {"lab": settings}, "consumer": {"labc": settings}, "storage": {"default": settings}, "evaluator": {"default": settings},
		},
		Main:    map[string]any{"general": settings, "logging": settings, "zookeeper": settings, "httpserver": settings},
		Ready:   func() bool { return true },
		Metrics: promhttp.HandlerFor(registry, promhttp.HandlerOpts{}),
	})
	server := httptest.NewServer(api.Handler())
	defer server.Close()
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for _, c := range golden.Captures {
		if c.Name == "70-after-topic-delete-topics" {
			remaining := []lag.Topic{{Name: "orders", Partitions: 2}, {Name: "__consumer_offsets", Partitions: 4}}
			l.Observe(lag.Topics{Topics: remaining}, lag.GroupGone{Group: "g-stall"}, lag.CommitGone{Group: "g-partial", Topic: "orders"})
			l.now = l.now.Add(10 * time.Second)
		}
		t.Run(c.Name, func(t *testing.T) {
			request, err := http.NewRequestWithContext(t.Context(), c.Method, server.URL+c.Path, strings.NewReader(requestBody(c.Request)))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := client.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Fatal(err)
			}
			if status, ok := different[c.Name]; ok {
				if resp.StatusCode != status {
					t.Errorf("status %d, want %d: %s", resp.StatusCode, status, body)
				}
				return
			}
			compare(t, &c, resp, body)
		})
	}
}

// requestBody is the JSON value of a capture, or the text that stands for something that is none.
func requestBody(raw json.RawMessage) string {
	var text string
	if json.Unmarshal(raw, &text) == nil {
		return text
	}
	return string(raw)
}

func compare(t *testing.T, c *capture, resp *http.Response, body []byte) {
	if resp.StatusCode != c.Status || resp.Header.Get("Location") != c.Location || resp.Header.Get("Allow") != c.Allow {
		t.Errorf("status %d, header %v, want %d, location %q, allow %q", resp.StatusCode, resp.Header, c.Status, c.Location, c.Allow)
	}
	if c.ContentType != nil && resp.Header.Get("Content-Type") != *c.ContentType {
		t.Errorf("type %q, want %q", resp.Header.Get("Content-Type"), *c.ContentType)
	}
	switch {
	case c.Lines != nil:
		compareMetrics(t, c.Lines, string(body))
	case c.Text != nil:
		if string(body) != *c.Text {
			t.Errorf("body %q, want %q", body, *c.Text)
		}
	default:
		var got any
		if err := json.Unmarshal(body, &got); err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		if got, want := plain(got), plain(c.Body); !reflect.DeepEqual(got, want) {
			t.Errorf("body\n%s, want\n%s", text(got), text(want))
		}
	}
}

func text(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// plain takes out of an answer what differs from run to run: times, the host, the order of lists; the group by which Burrow shows its own
// progress; and settings.
func plain(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := maps.Clone(v)
		for k, member := range v {
			switch k {
			case "timestamp", "observedAt", "host":
				out[k] = "-"
			case "module", "general", "logging", "zookeeper", "httpserver":
				out[k] = "settings"
			default:
				out[k] = plain(member)
			}
		}
		return out
	case []any:
		out := make([]any, 0, len(v))
		for _, e := range v {
			if e != "burrow-labc" {
				out = append(out, plain(e))
			}
		}
		if len(out) > 0 {
			if _, names := out[0].(string); names {
				slices.SortFunc(out, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
			}
		}
		return out
	}
	return v
}

// compareMetrics compares the series of groups and of the topics that they read.
func compareMetrics(t *testing.T, want []string, body string) {
	gone := []string{"__consumer_offsets"}
	if !slices.ContainsFunc(want, func(l string) bool { return strings.Contains(l, `consumer_group="g-stall"`) }) {
		gone = append(gone, "g-doomed", "doomed", "g-partial") // which Burrow keeps
	}
	series := func(lines []string) []string {
		lines = slices.DeleteFunc(slices.Clone(lines), func(l string) bool {
			return !strings.HasPrefix(l, "burrow_") || slices.ContainsFunc(gone, func(g string) bool { return strings.Contains(l, `"`+g+`"`) }) || strings.Contains(l, "burrow-labc")
		})
		slices.Sort(lines)
		return lines
	}
	if got, want := series(strings.Split(body, "\n")), series(want); !slices.Equal(got, want) {
		t.Errorf("series\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if len(gone) > 1 && (strings.Contains(body, "doomed") || strings.Contains(body, "g-partial")) {
		t.Error("series of what is gone are left")
	}
}

func TestToken(t *testing.T) {
	l := newLab(t)
	h := New(Config{Clusters: map[string]Cluster{"lab": Local{l.State}}, Token: "secret", Metrics: http.NotFoundHandler()}).Handler()
	for _, c := range []struct {
		token  string
		status int
	}{{"", 401}, {"Bearer wrong", 401}, {"Bearer secret", 200}} {
		r := httptest.NewRequestWithContext(t.Context(), "DELETE", "/v3/kafka/lab/consumer/g%2Fslash", nil)
		r.Header.Set("Authorization", c.token)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if _, known := l.Group("g/slash"); w.Code != c.status || known != (c.status != 200) {
			t.Errorf("token %q: status %d, known %v", c.token, w.Code, known)
		}
	}
}

// Series of groups begin once the cluster has been read: before, old commits would show as a lag of all that was written since.
func TestNoSeriesOfGroupsThatAreHalfRead(t *testing.T) {
	s, err := lag.NewState(lag.Config{Cluster: "lab"})
	if err != nil {
		t.Fatal(err)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(NewCollector(s))
	s.Observe(
		lag.Health{Up: true},
		lag.Ends{Partitions: []lag.PartitionEnd{{Topic: "orders", End: 1e9}}},
		lag.Commits{Commits: []lag.Commit{{Group: "g", Topic: "orders", Offset: 1, Order: 1, Time: time.Now().Add(-time.Hour)}}},
	)
	for _, ready := range []bool{false, true} {
		s.Observe(lag.Health{Up: true, Ready: ready})
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		groups := 0
		for _, f := range families {
			if name := f.GetName(); name == "burrow_kafka_consumer_lag_total" || name == "skein_lag_status" {
				groups++
			}
		}
		if groups != map[bool]int{true: 2}[ready] {
			t.Errorf("ready %v: %d families of groups", ready, groups)
		}
	}
}

func TestOmitPartitionsKeepsGroupSeries(t *testing.T) {
	s, err := lag.NewState(lag.Config{Cluster: "lab"})
	if err != nil {
		t.Fatal(err)
	}
	s.Observe(
		lag.Health{Up: true, Ready: true},
		lag.Ends{Partitions: []lag.PartitionEnd{{Topic: "orders", End: 8}}},
		lag.Commits{Commits: []lag.Commit{{Group: "g", Topic: "orders", Offset: 1, Order: 1, Time: time.Now()}}},
	)
	collector := NewCollector(s)
	collector.OmitPartitions = true
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		values[f.GetName()] = f.Metric[0].GetGauge().GetValue()
		for _, label := range f.Metric[0].Label {
			if label.GetName() == "partition" {
				t.Errorf("%s is exported", f.GetName())
			}
		}
	}
	if got := values["skein_lag_records"]; got != 7 {
		t.Errorf("skein_lag_records is %v, want 7", got)
	}
}
