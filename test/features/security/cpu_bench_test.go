//go:build cluster

package security

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sync/errgroup"
)

const (
	benchTopic   = "orders"
	benchTurns   = 5
	benchTurn    = time.Second
	benchSenders = 24
)

// BenchmarkSecurityCPU compares the CPU time per record of two three-broker clusters: one in
// plaintext, and one with TLS, peer TLS and a user who is subject to ACLs. The clusters take turns,
// so that noise affects both. Records are JSON of about 200 bytes.
//
//	go test ./test/features/security -run '^$' -bench SecurityCPU -benchtime 1x
func BenchmarkSecurityCPU(b *testing.B) {
	targets := [2]benchTarget{startBenchTarget(b, nil), startBenchTarget(b, harness.NewSecurity(b))}
	for _, workload := range []struct {
		name string
		open func(benchTarget, *testing.B) benchSender
	}{{"post", benchTarget.posts}, {"batched", benchTarget.batches}} {
		b.Run(workload.name, func(b *testing.B) {
			var senders [2]benchSender
			for i, target := range targets {
				senders[i] = workload.open(target, b)
				sendForTurn(b, senders[i]) // warm up
			}
			var cpu, records [2]float64
			for b.Loop() {
				for range benchTurns {
					for i, target := range targets {
						before := target.cpu(b)
						records[i] += float64(sendForTurn(b, senders[i]))
						cpu[i] += float64(target.cpu(b) - before)
					}
				}
			}
			plain, secure := cpu[0]/records[0], cpu[1]/records[1]
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(plain, "plain-ns/record")
			b.ReportMetric(secure, "secure-ns/record")
			b.ReportMetric(secure/plain, "secure/plain")
		})
	}
}

// benchSender produces once on behalf of a numbered sender, and returns the number of records.
type benchSender func(sender int) (int, error)

func sendForTurn(b *testing.B, send benchSender) int64 {
	var records atomic.Int64
	var g errgroup.Group
	end := time.Now().Add(benchTurn)
	for i := range benchSenders {
		g.Go(func() error {
			for time.Now().Before(end) {
				n, err := send(i)
				if err != nil {
					return err
				}
				records.Add(int64(n))
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		b.Fatal(err)
	}
	return records.Load()
}

type benchTarget struct {
	brokers        []*harness.Broker
	tls            *tls.Config
	user, password string
}

func startBenchTarget(b *testing.B, sec *harness.Security) benchTarget {
	c := harness.StartCluster(b, harness.ClusterOptions{Security: sec})
	c.WaitWhole(b, time.Minute)
	first := c.Broker(0)
	first.CreateTopic(b, benchTopic, 3, `{"retentionBytes":67108864,"segmentBytes":33554432}`)
	target := benchTarget{brokers: c.Live()}
	if sec == nil {
		return target
	}
	target.tls, target.user, target.password = sec.ClientTLS(b, ""), "shop", "benchmark-password"
	first.Must(b, 204, "PUT", harness.AdminPort, "/v1/users/shop", `{"password":"benchmark-password"}`)
	first.Must(b, 204, "POST", harness.AdminPort, "/v1/acls",
		`{"acls":[{"principal":"User:shop","resource":"topic","name":"ord","prefix":true,"operation":"write"}]}`)
	post := target.posts(b)
	for i := range target.brokers {
		harness.Eventually(b, 10*time.Second, "the ACL is replicated", func() bool { _, err := post(i); return err == nil })
	}
	return target
}

func (t benchTarget) cpu(b *testing.B) (sum time.Duration) {
	for _, broker := range t.brokers {
		sum += broker.CPU(b)
	}
	return sum
}

// posts sends one record per HTTP/1.1 request, on keep-alive connections to all brokers.
func (t benchTarget) posts(b *testing.B) benchSender {
	transport := &http.Transport{TLSClientConfig: t.tls, MaxIdleConnsPerHost: benchSenders}
	b.Cleanup(transport.CloseIdleConnections)
	records := benchRecords(benchSenders)
	return func(i int) (int, error) {
		url := t.brokers[i%len(t.brokers)].URL(harness.ProducePort, fmt.Sprintf("/v1/topic/%s/messages?partitionKey=%d", benchTopic, i))
		req, err := http.NewRequest("POST", url, bytes.NewReader(records[i].Value))
		if err != nil {
			return 0, err
		}
		if t.user != "" {
			req.SetBasicAuth(t.user, t.password)
		}
		r, err := transport.RoundTrip(req)
		if err != nil {
			return 0, err
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		if r.StatusCode != http.StatusOK {
			return 0, fmt.Errorf("%s: %s", r.Status, body)
		}
		return 1, err
	}
}

// batches sends 500 records per call through the Go client with its default settings.
func (t benchTarget) batches(b *testing.B) benchSender {
	c, err := client.New(client.Config{Servers: []string{t.brokers[0].URL(harness.AdminPort, "")}, TLS: t.tls, User: t.user, Password: t.password})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { c.Close() })
	producer, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		b.Fatal(err)
	}
	records := benchRecords(500)
	return func(int) (int, error) {
		receipts, err := producer.Send(b.Context(), records...)
		return len(receipts), err
	}
}

func benchRecords(n int) []client.Record {
	rng := rand.New(rand.NewPCG(1, 2))
	records := make([]client.Record, n)
	for i := range records {
		records[i] = client.Record{Topic: benchTopic, Value: fmt.Appendf(nil,
			`{"orderId":"%016x%016x","customerId":"%016x","productId":%d,"units":%d,"priceCents":%d,"currency":"EUR","status":"confirmed","warehouse":"rotterdam-%d"}`,
			rng.Uint64(), rng.Uint64(), rng.Uint64(), rng.IntN(1e6), rng.IntN(20), rng.IntN(1e5), rng.IntN(10))}
	}
	return records
}
