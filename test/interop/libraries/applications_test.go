//go:build cluster && kube

package libraries

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/faults/kube"
	"github.com/skeinmq/skein/test/harness"
)

const requestsMetric = "skein_http_requests_total"

// applications returns those of TestSideBySide. They were written for the version before.
func applications(before version) []application {
	const healthyDjango = `1000 jobs, \d full GCs, [1-4]?\d open files`
	compileDoubles := func(t *testing.T, v version) result {
		broken, _ := v.project.compileDoubles(t, before.source)
		return result{Outcome: fmt.Sprint("methods with broken doubles: ", broken)}
	}
	return []application{
		{"django", healthyDjango, *runsFlag, djangoWorker("plain")},
		{"django-heap", healthyDjango, *runsFlag, djangoWorker("heap")},
		{"django-forked", healthyDjango, *runsFlag, djangoWorker("forked")},
		{"node-service", "2000 emails, 0 repeated", *runsFlag, nodeService},
		{"node-doubles", `methods with broken doubles: \[\]`, 1, compileDoubles},
		{"go-consumer", "200000 records, 0 out of order", *runsFlag, goConsumer},
		{"shippers-gzip", "40 of 40 stored", 1, slowShippers(gzipped)},
		{"shippers-chunked", "40 of 40 stored", 1, slowShippers(chunked)},
		{"helm-upgrade", "0 of 2 upgrades would change the manifest", 1, repeatedUpgrade},
	}
}

func (v version) startBroker(t *testing.T) *harness.Broker {
	return harness.Start(t, harness.Options{Binary: v.broker})
}

// measure runs a file of testdata/applications, which prints its result as JSON.
func (v version) measure(t *testing.T, b *harness.Broker, env []string, file string, args ...string) result {
	env = append(env, "SKEIN_URL="+b.URL(harness.AdminPort, ""), "TMPDIR="+t.TempDir())
	dir := filepath.Join(v.project.dir, "applications")
	check(t, os.MkdirAll(dir, 0o755))
	harness.CopyInto(t, dir, filepath.Join("testdata", "applications", file))
	program := v.project.programCommand(t, filepath.Join("applications", file), v.name)
	cmd := v.project.command(t, slices.Concat(env, program, args)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr

	requests := b.Metric(t, requestsMetric)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", file, err, &stderr)
	}
	r := result{Requests: b.Metric(t, requestsMetric) - requests}
	check(t, json.Unmarshal(out, &r))
	return r
}

func djangoWorker(mode string) func(*testing.T, version) result {
	return func(t *testing.T, v version) result {
		django := harness.Install(t, "python3 -m pip install --target . django==5.2.20")
		path := "PYTHONPATH=" + filepath.Join(v.project.dir, "site") + string(os.PathListSeparator) + django
		return v.measure(t, v.startBroker(t), []string{path}, "django_worker.py", mode)
	}
}

func nodeService(t *testing.T, v version) result {
	return v.measure(t, v.startBroker(t), nil, "node_service.js")
}

func goConsumer(t *testing.T, v version) result {
	b := v.startBroker(t)
	b.CreateTopic(t, "orders", 8, "")
	batch := strings.Repeat(fmt.Sprintf(`{"text":"%0500d"}`+"\n", 0), 1000)
	for i := range 200 {
		path := fmt.Sprint("/v1/topic/orders/messages?partition=", i%8)
		b.Must(t, http.StatusOK, "POST", harness.AdminPort, path, batch, "Content-Type", "application/x-ndjson")
	}
	return v.measure(t, b, nil, "consumer.go")
}

// A framing returns a body as it is sent, and sets the request's headers for it.
type framing func(r *http.Request, body []byte) []byte

func chunked(_ *http.Request, body []byte) []byte { return body }

func gzipped(r *http.Request, body []byte) []byte {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write(body) // a buffer accepts everything
	_ = w.Close()
	r.Header.Set("Content-Encoding", "gzip")
	r.ContentLength = int64(compressed.Len())
	return compressed.Bytes()
}

// slowReader delivers 40 KB a second.
type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return r.Reader.Read(p[:min(len(p), 4000)])
}

// overSlowLink has small send buffers. With the default, a whole body would collect there while the
// broker does not read, and then arrive at once.
var overSlowLink = &http.Client{Timeout: timeout, Transport: &http.Transport{
	DisableKeepAlives: true,
	DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return conn, conn.(*net.TCPConn).SetWriteBuffer(16 << 10)
	},
}}

// slowShippers has 40 senders post 900 KB of logs each, at the same time. The costs are the broker's.
func slowShippers(frame framing) func(*testing.T, version) result {
	const senders = 40
	return func(t *testing.T, v version) result {
		b := v.startBroker(t)
		b.CreateTopic(t, "logs", 4, "")
		random := rand.NewChaCha8([32]byte{})
		var logs []byte
		for line := make([]byte, 740); len(logs) < 900_000; {
			_, _ = random.Read(line)
			logs = fmt.Appendf(logs, "{\"log\":%q}\n", base64.StdEncoding.EncodeToString(line))
		}

		requests := b.Metric(t, requestsMetric)
		cpu := b.CPU(t)
		var stored atomic.Int32
		var sending sync.WaitGroup
		for range senders {
			request, err := http.NewRequestWithContext(t.Context(), "POST", b.URL(harness.AdminPort, "/v1/topic/logs/messages"), nil)
			check(t, err)
			request.Header.Set("Content-Type", "application/x-ndjson")
			request.Body = io.NopCloser(slowReader{bytes.NewReader(frame(request, logs))})
			sending.Go(func() {
				response, err := overSlowLink.Do(request)
				if err != nil {
					t.Log(err)
					return
				}
				defer response.Body.Close()
				if response.StatusCode == http.StatusOK {
					stored.Add(1)
				}
			})
		}
		sending.Wait()
		return result{
			Outcome:     fmt.Sprintf("%d of %d stored", stored.Load(), senders),
			CPUSeconds:  (b.CPU(t) - cpu).Seconds(),
			MemoryBytes: float64(b.PeakRSS(t)),
			Requests:    b.Metric(t, requestsMetric) - requests,
		}
	}
}

// repeatedUpgrade installs the chart and upgrades it with the same values. Before each upgrade, it
// compares the manifest with that of a dry run, as a check for drift does.
func repeatedUpgrade(t *testing.T, v version) result {
	const upgrades = 2
	harness.Need(t, "etcd", "micromamba")
	plane := kube.StartPlane(t, "127.0.0.1")
	upgrade := func(flags ...string) (manifest string) {
		out := plane.HelmWithoutNode(t, slices.Concat([]string{
			"upgrade", "skein", filepath.Join(v.source, "deploy", "helm", "skein"), "--install", "--create-namespace",
			"--disable-openapi-validation", "--output=json", "--set=apply.topics[0].name=orders",
		}, flags)...)
		var release struct{ Manifest string }
		check(t, json.Unmarshal([]byte(out), &release))
		if release.Manifest == "" {
			t.Fatalf("Helm printed no manifest: %s", out)
		}
		return release.Manifest
	}

	changes := 0
	for range upgrades {
		installed := upgrade()
		if upgrade("--dry-run=server") != installed {
			changes++
		}
	}
	return result{Outcome: fmt.Sprintf("%d of %d upgrades would change the manifest", changes, upgrades)}
}
