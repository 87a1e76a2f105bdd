//go:build kube

package kube

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const (
	customMetrics = "custom.metrics.k8s.io/v1beta2"
	rateWindow    = 10 * time.Second
)

var producedBytes = regexp.MustCompile(`(?m)^skein_produce_bytes_total (\S+)$`)

// metricsAdapter stands in for Prometheus and its adapter, with the rule of docs/deploy/autoscaling.md.
type metricsAdapter struct {
	node *Node

	mu      sync.Mutex
	samples map[*harness.Broker][]sample // within rateWindow, oldest first
}

type sample struct {
	at    time.Time
	bytes float64
}

func startMetricsAdapter(t *testing.T, n *Node) {
	a := &metricsAdapter{node: n, samples: map[*harness.Broker][]sample{}}
	mux := http.NewServeMux()
	serve := func(path string, body func() object) {
		mux.HandleFunc("/apis/"+customMetrics+path, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(body())
		})
	}
	serve("", func() object {
		resource := object{"name": "pods/skein_produce_bytes_per_second", "namespaced": true, "kind": "MetricValueList", "verbs": []string{"get"}}
		return object{"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": customMetrics, "resources": []object{resource}}
	})
	serve("/namespaces/prod/pods/{all}/skein_produce_bytes_per_second", a.rates)
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)

	must(t, n.Plane.call("POST", paths["Service"], object{
		"metadata": object{"name": "adapter"},
		"spec":     object{"type": "ExternalName", "externalName": "localhost"},
	}, nil))
	group, version, _ := strings.Cut(customMetrics, "/")
	apiService := "/apis/apiregistration.k8s.io/v1/apiservices"
	must(t, n.Plane.call("POST", apiService, object{
		"metadata": object{"name": version + "." + group},
		"spec": object{
			"group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 100, "insecureSkipTLSVerify": true,
			"service": object{"namespace": namespace, "name": "adapter", "port": server.Listener.Addr().(*net.TCPAddr).Port},
		},
	}, nil))
	harness.Eventually(t, ready, "the API server reaches the adapter", func() bool {
		return n.Plane.call("GET", "/apis/"+customMetrics, nil, nil) == nil
	})
}

// rates scrapes the brokers, and returns the rate of each that responds.
func (a *metricsAdapter) rates() object {
	a.mu.Lock()
	defer a.mu.Unlock()
	items := []object{}
	for _, b := range a.node.Cluster.Live() {
		resp, err := b.Do("GET", harness.MetricsPort, "/metrics", nil)
		match := producedBytes.FindStringSubmatch(resp.Body)
		if err != nil || match == nil {
			continue
		}
		total, _ := strconv.ParseFloat(match[1], 64)
		samples := append(a.samples[b], sample{time.Now(), total})
		for time.Since(samples[0].at) > rateWindow+time.Second {
			samples = samples[1:]
		}
		a.samples[b] = samples
		period := max(time.Since(samples[0].at), rateWindow)
		items = append(items, object{
			"describedObject": object{"kind": "Pod", "namespace": namespace, "name": fmt.Sprint("skein-", a.node.Cluster.Ordinal(b))},
			"metric":          object{"name": "skein_produce_bytes_per_second"},
			"timestamp":       time.Now().UTC().Format(time.RFC3339),
			"value":           fmt.Sprintf("%.0f", (total-samples[0].bytes)/period.Seconds()),
		})
	}
	return object{"kind": "MetricValueList", "apiVersion": customMetrics, "items": items}
}

// produce writes at most 37 kB a second, evenly over the partitions, until the test ends.
func produce(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, topic, partitions, "")
	value := []byte(`"` + strings.Repeat("x", 7400) + `"`)
	var writes sync.WaitGroup
	t.Cleanup(writes.Wait)
	writes.Go(func() {
		tick := time.NewTicker(200 * time.Millisecond)
		defer tick.Stop()
		for i := 0; t.Context().Err() == nil; i++ {
			<-tick.C
			_, _ = b.Do("POST", harness.AdminPort, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, i%partitions), value)
		}
	})
}

// Kubernetes' own controller follows the chart's autoscaler. The load needs four brokers, and the
// copy to the fourth, which nearly doubles the bytes that are stored per second, adds no fifth.
func TestAutoscalerIgnoresTheCopy(t *testing.T) {
	s := startScalable(t, 3)
	startMetricsAdapter(t, s.Node)
	values := append([]string{"autoscaling.enabled=true", "autoscaling.produceRate=10k"}, slowCopy...)
	s.Plane.Helm(t, Chart(), values...)

	// Without the chart's delays, any rise of the metric would add a broker at once.
	autoscaler := paths["HorizontalPodAutoscaler"] + "/skein"
	eager := object{"stabilizationWindowSeconds": 0, "policies": []object{{"type": "Pods", "value": 1, "periodSeconds": 1}}}
	must(t, s.Plane.call("PATCH", autoscaler, object{"spec": object{"behavior": object{"scaleUp": eager}}}, nil))
	t.Cleanup(func() {
		var state struct{ Status object }
		if t.Failed() && s.Plane.call("GET", autoscaler, nil, &state) == nil {
			t.Logf("the autoscaler's status: %v", state.Status)
		}
	})

	produce(t, s.Cluster.Broker(0))
	harness.Eventually(t, ready, "the autoscaler adds a broker", func() bool { return s.Plane.replicas(t) > 3 })
	s.verify(4)
	copied := s.Cluster.Broker(3).Metric(t, "skein_repair_bytes_total")
	t.Logf("the new broker has copied %.0f bytes", copied)
	if replicas := s.Plane.replicas(t); replicas != 4 || copied == 0 {
		t.Errorf("%d brokers after a copy of %.0f bytes, want 4", replicas, copied)
	}

	s.Plane.helm(t, Chart(), "--reuse-values", "--force-conflicts") // restores the delays
	if replicas := s.Plane.replicas(t); replicas != 4 {
		t.Errorf("an upgrade has changed the count from 4 to %d", replicas)
	}
}
