//go:build kube

package kube

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	service      = "skein." + namespace
	relayService = "skein-kafka." + namespace
	topic        = "orders"
	partitions   = 12
	backoff      = 250 * time.Millisecond
	interval     = 500 * time.Millisecond // between two writes of a writer
)

// clients are the applications in other pods. Each partition has an HTTP writer and a Kafka writer.
type clients struct {
	t        *testing.T
	node     *Node
	ca       []byte // nil without security
	password string
	http     *http.Client
	seed     string // of the Kafka clients
	dials    atomic.Uint32
	podDials atomic.Uint32 // dials to another host than a Service

	stop    context.CancelFunc
	writers sync.WaitGroup

	mu      sync.Mutex
	acked   []string
	began   map[string]time.Time     // by writer: the start of its last acknowledged write
	longest map[string]time.Duration // by protocol: from first attempt to acknowledgement, since the last report
}

func startClients(t *testing.T, n *Node, secured bool, seed string) *clients {
	c := &clients{t: t, node: n, seed: seed, began: map[string]time.Time{}, longest: map[string]time.Duration{}}
	if secured {
		c.ca, c.password = n.Plane.secret(t, "skein-tls")["ca.crt"], string(n.Plane.secret(t, "skein-admin")["password"])
	}
	c.http = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DialContext: c.dial, MaxIdleConnsPerHost: partitions}}
	harness.Eventually(t, ready, "the topic is created", func() bool {
		err := c.post(t.Context(), "/v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, partitions), "")
		return err == nil || strings.HasPrefix(err.Error(), "409")
	})
	var ctx context.Context
	ctx, c.stop = context.WithCancel(t.Context())
	t.Cleanup(c.writers.Wait)
	producer := c.kafka()
	for p := range int32(partitions) {
		c.write(ctx, "HTTP", p, func(value string) error {
			for ctx.Err() == nil {
				if c.post(ctx, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, p), value, strings.Trim(value, `"`)) == nil {
					return nil
				}
				wait.Sleep(ctx, backoff)
			}
			return ctx.Err()
		})
		c.write(ctx, "Kafka", p, func(value string) error {
			return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: []byte(value)}).FirstErr()
		})
	}
	return c
}

// dial connects as a pod does, and adds TLS. Like kube-proxy, it takes the Service to a ready pod.
func (c *clients) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr)
	host = strings.ToLower(host) // a relay distinguishes brokers by case
	ip, err := c.readyPod()
	if host != service && host != relayService {
		c.podDials.Add(1)
		ip, err = c.node.dns.lookup(ctx, host)
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err} // as net.Dialer does; franz-go retries by this type
	}
	podNetwork := netip.MustParsePrefix(c.node.Cluster.Net.Gateway() + "/24")
	if !podNetwork.Contains(netip.MustParseAddr(ip)) { // a Service's virtual address would take the default route
		return nil, fmt.Errorf("%s resolves to %s, which is outside the test's network", host, ip)
	}
	dialer := &net.Dialer{Timeout: 10 * time.Second} // the default of Kafka's clients
	if c.ca == nil {
		return dialer.DialContext(ctx, network, net.JoinHostPort(ip, port))
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.ca)
	return (&tls.Dialer{NetDialer: dialer, Config: &tls.Config{RootCAs: roots, ServerName: host}}).DialContext(ctx, network, net.JoinHostPort(ip, port))
}

func (c *clients) readyPod() (string, error) {
	pods := c.node.readyPods()
	if len(pods) == 0 {
		return "", os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	return pods[int(c.dials.Add(1))%len(pods)], nil
}

func (c *clients) post(ctx context.Context, path, body, idempotencyKey string) error {
	req, err := http.NewRequestWithContext(ctx, "POST", "http://"+service+":9250"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", idempotencyKey)
	}
	if c.ca != nil {
		req.SetBasicAuth("admin", c.password)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return err
}

func (c *clients) kafka() *kgo.Client {
	options := []kgo.Opt{
		kgo.SeedBrokers(c.seed), kgo.Dialer(c.dial), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
	}
	if c.ca != nil {
		options = append(options, kgo.SASL(scram.Auth{User: "admin", Pass: c.password}.AsSha512Mechanism()))
	}
	client, err := kgo.NewClient(options...)
	must(c.t, err)
	context.AfterFunc(c.t.Context(), client.Close)
	return client
}

// write starts a writer, which sends one record at a time until ctx ends.
func (c *clients) write(ctx context.Context, protocol string, partition int32, send func(value string) error) {
	name := fmt.Sprint(protocol, "-", partition)
	c.writers.Go(func() {
		for i := 0; wait.Sleep(ctx, interval); i++ {
			value, began := fmt.Sprintf(`"%s-%d"`, name, i), time.Now()
			if err := send(value); err != nil {
				if ctx.Err() == nil {
					c.t.Errorf("%s: %v", value, err)
				}
				return
			}
			c.mu.Lock()
			c.acked, c.began[name], c.longest[protocol] = append(c.acked, value), began, max(c.longest[protocol], time.Since(began))
			c.mu.Unlock()
		}
	})
}

// report waits for a new write of each writer, and returns the longest pause since its last call.
func (c *clients) report(step string) time.Duration {
	c.t.Helper()
	now := time.Now()
	harness.Eventually(c.t, ready, "all writers go on after "+step, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		current := 0
		for _, began := range c.began {
			if began.After(now) {
				current++
			}
		}
		return current == 2*partitions
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	defer clear(c.longest)
	c.t.Logf("%s: longest pause %.2f s over HTTP and %.2f s over Kafka; all have written %.2f s after readiness",
		step, c.longest["HTTP"].Seconds(), c.longest["Kafka"].Seconds(), time.Since(now).Seconds())
	return max(c.longest["HTTP"], c.longest["Kafka"])
}

// verify stops the writers, and reads the topic with kcat and the resolver of a pod. Each acknowledged
// record must be there once.
func (c *clients) verify() {
	c.t.Helper()
	c.stop()
	c.writers.Wait()
	bootstrap, err := c.readyPod()
	var security []string
	if c.ca != nil {
		ca := filepath.Join(c.t.TempDir(), "ca.crt")
		err = cmp.Or(err, os.WriteFile(ca, c.ca, 0o600))
		bootstrap = strings.ReplaceAll(bootstrap, ".", "-") + "." + namespace + ".pod"
		for _, setting := range []string{
			"security.protocol=SASL_SSL", "ssl.ca.location=" + ca, "ssl.endpoint.identification.algorithm=https",
			"sasl.mechanism=SCRAM-SHA-512", "sasl.username=admin", "sasl.password=" + c.password,
		} {
			security = append(security, "-X", setting)
		}
	}
	must(c.t, err)
	ctx, cancel := context.WithTimeout(c.t.Context(), ready)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--mount", "sh", "-ec", `mount --bind "$0" /etc/resolv.conf; exec "$@"`, c.node.dns.resolvConf,
		"kcat", "-b", bootstrap+":9092", "-C", "-e", "-q", "-t", topic)
	cmd.Args, cmd.Stderr = append(cmd.Args, security...), c.t.Output()
	out, err := cmd.Output()
	must(c.t, err)
	copies := map[string]int{}
	for _, value := range strings.Fields(string(out)) {
		copies[value]++
	}
	for _, value := range c.acked {
		if copies[value] != 1 {
			c.t.Fatalf("the topic has %d copies of %s", copies[value], value)
		}
	}
	c.t.Logf("each of %d acknowledged records is there once", len(c.acked))
}
