//go:build cluster

package scale

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var millicores = flag.Int("millicores", 20, "CPU limit of each broker in BenchmarkThrottledGrowth")

// BenchmarkThrottledGrowth grows a cluster from three to five brokers that have very little CPU time, and
// reports the longest pause of a range's writes. It needs root.
func BenchmarkThrottledGrowth(b *testing.B) {
	b.Run("plain", func(b *testing.B) { growThrottled(b, nil, nil) })
	b.Run("ecdsa", func(b *testing.B) { growThrottled(b, harness.NewSecurity(b), nil) })
	b.Run("rsa", func(b *testing.B) { growThrottled(b, harness.NewSecurity(b), rsaPeerSettings(b)) })
}

func growThrottled(b *testing.B, security *harness.Security, env map[string]string) {
	const before, after = 3, 5
	var groups [after]cpuGroup
	for i := range groups {
		groups[i] = newCPUGroup(b, i)
	}
	c := harness.StartCluster(b, harness.ClusterOptions{
		Size: before, Most: after, Security: security,
		Prepare: func(i int, o *harness.Options) {
			o.Wrapper = groups[i].wrapper()
			maps.Copy(o.Env, env)
		},
	})
	topic := topicName(0)
	c.Broker(0).CreateTopic(b, topic, partitions, "")
	for _, broker := range c.Live() {
		broker.MustProduce(b, topic, "warm-up", "{}")
	}
	ranges := c.RangesOf(b, topic)
	load := harness.StartSteady(c, harness.NewLedger(b), harness.SteadyOptions{
		Topic: topic, Keys: partitions, Every: 2 * time.Second, Only: []int{0, 1, 2}, Retry: true, Deadline: 5 * time.Minute,
	})
	time.Sleep(4 * time.Second) // every sender connects

	for _, group := range groups {
		group.limit(b, *millicores)
	}
	c.List(b, after)
	c.StartAll(b)
	// Each look at the cluster spends some of a broker's CPU time.
	deadline := time.Now().Add(10 * time.Minute)
	for c.Leads(3) == 0 || c.Leads(4) == 0 {
		if time.Now().After(deadline) {
			b.Fatal("the new brokers lead no range")
		}
		time.Sleep(5 * time.Second)
	}
	time.Sleep(20 * time.Second) // a failover may follow
	load.Stop(b)
	b.ReportMetric(load.LogGaps(b, ranges).Seconds(), "pause-s")
}

// cpuGroup is the directory of a control group that has the CPU controller.
type cpuGroup struct {
	dir        string
	isVersion1 bool
}

func newCPUGroup(b *testing.B, ordinal int) cpuGroup {
	root := "/sys/fs/cgroup/cpu"
	_, err := os.Stat(root)
	isVersion1 := err == nil
	if !isVersion1 {
		root = filepath.Dir(root)
	}
	dir := filepath.Join(root, fmt.Sprintf("skein-bench-%d-%d", os.Getpid(), ordinal))
	if err := os.Mkdir(dir, 0o755); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { os.Remove(dir) })
	return cpuGroup{dir, isVersion1}
}

// wrapper returns a command that joins the group, and then becomes its arguments.
func (g cpuGroup) wrapper() []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(g.dir, "cgroup.procs")}
}

// limit sets the quota for each default period of 100 ms, as Kubernetes does.
func (g cpuGroup) limit(b *testing.B, millicores int) {
	file := "cpu.max"
	if g.isVersion1 {
		file = "cpu.cfs_quota_us"
	}
	if err := os.WriteFile(filepath.Join(g.dir, file), []byte(strconv.Itoa(millicores*100)), 0); err != nil {
		b.Fatal(err)
	}
}

// rsaPeerSettings returns the settings for a self-signed peer certificate with an RSA key.
func rsaPeerSettings(b *testing.B) map[string]string {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		b.Fatal(err)
	}
	template := &x509.Certificate{
		DNSNames: []string{harness.PeerName}, NotAfter: time.Now().Add(time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		b.Fatal(err)
	}
	write := func(kind string, der []byte) string {
		path := filepath.Join(b.TempDir(), "pem")
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			b.Fatal(err)
		}
		return path
	}
	certificateFile := write("CERTIFICATE", certificate)
	return map[string]string{
		"SKEIN_PEER_TLS_CERT_FILE": certificateFile,
		"SKEIN_PEER_TLS_CA_FILE":   certificateFile,
		"SKEIN_PEER_TLS_KEY_FILE":  write("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)),
	}
}
