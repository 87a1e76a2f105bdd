package laghttp

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// halfKnown is a cluster that cannot read the second partition of its only topic.
type halfKnown struct{ Cluster }

func halfKnownGroup() lag.GroupStatus {
	return lag.GroupStatus{Group: "g", Status: lag.OK, Incomplete: true, Partitions: []lag.PartitionStatus{
		{Topic: "t", Partition: 0, Status: lag.OK},
		{Topic: "t", Partition: 1, Status: lag.OK, Unknown: true},
	}}
}

func (halfKnown) Group(context.Context, string) (lag.GroupStatus, bool) {
	return halfKnownGroup(), true
}

func (halfKnown) TopicEnds(context.Context, string) ([]int64, error) {
	return nil, topology.ErrUnavailable
}

func (halfKnown) Groups(context.Context) ([]string, error) {
	return []string{"g"}, topology.ErrUnavailable
}

func TestRoutesShowNoUnknownLag(t *testing.T) {
	r := httpd.NewRouter()
	New(Config{Clusters: map[string]Cluster{"c": halfKnown{}}}).Register(r)
	RegisterGroup(r, halfKnown{})
	get := func(path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		r.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w
	}
	const group = "/v3/kafka/c/consumer/g"
	for _, path := range []string{"/v1/groups/g/lag", group, group + "/status", group + "/lag", "/v3/kafka/c/topic/t"} {
		if w := get(path); w.Code != http.StatusServiceUnavailable {
			t.Errorf("%s: status %d: %s", path, w.Code, w.Body)
		}
	}
	list := get("/v3/kafka/c/consumer")
	if !strings.Contains(list.Body.String(), `"consumers":["g"],"error":false,"incomplete":true`) || list.Header().Get("Skein-Warning") == "" {
		t.Errorf("list: %v %s", list.Header(), list.Body)
	}
}

func TestUnknownLagHasNoSeries(t *testing.T) {
	var series []*prometheus.Desc
	emit := func(d *prometheus.Desc, _ float64, _ ...string) { series = append(series, d) }
	g := halfKnownGroup()
	collectGroup(&g, emit)
	collectPartitions(&g, emit)
	if want := []*prometheus.Desc{groupUnknown, burrowPartition}; !slices.Equal(series, want) {
		t.Errorf("got %v, want %v", series, want)
	}
}
