//go:build kafka

package restore

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// timeout bounds each wait. It allows for a JVM's start on a busy machine.
const timeout = 2 * time.Minute

const adminPassword = "the password of admin"

func TestMain(m *testing.M) { harness.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster has optional authentication, because the first Go client cannot log in. Clients that do log
// in are subject to the ACLs.
type cluster struct {
	*harness.Cluster
	t *testing.T
}

// startCluster takes its settings as NAME=VALUE.
func startCluster(t *testing.T, size int, settings ...string) cluster {
	env := map[string]string{
		"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_AUTH": "optional", "SKEIN_ADMIN_PASSWORD_FILE": tempFile(t, adminPassword),
	}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		env[name] = value
	}
	return cluster{harness.StartCluster(t, harness.ClusterOptions{Size: size, Env: env}), t}
}

func (c cluster) any() *harness.Broker { return c.Live()[0] }

func (c cluster) kafka(options ...kgo.Opt) []kgo.Opt {
	return append(options, kgo.SeedBrokers(c.Hosts...), kgo.MetadataMinAge(50*time.Millisecond), kgo.ProducerLinger(0), kgo.FetchMaxWait(100*time.Millisecond))
}

func (c cluster) kafkaClient(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(c.kafka(options...)...)
	must(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

// command returns a command of the broker binary that runs as admin.
func (c cluster) command(env []string, args ...string) *exec.Cmd {
	binary, err := harness.Binary()
	must(c.t, err)
	cmd := exec.CommandContext(c.t.Context(), binary, args...)
	cmd.Env = append([]string{"HOME=" + c.t.TempDir(), "SKEIN_BROKER=" + c.any().URL(harness.AdminPort, ""), "SKEIN_USER=admin", "SKEIN_PASSWORD=" + adminPassword}, env...)
	return cmd
}

// output returns the standard output of a command that must succeed.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	must(t, cmd.Start())
	defer time.AfterFunc(2*timeout, func() { _ = cmd.Process.Kill() }).Stop()
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s: %v\n%.2000s\n%s", cmd, err, &stdout, &stderr)
	}
	return stdout.String()
}

func tempFile(t *testing.T, lines ...string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func newestCut(ctx context.Context, store objectstore.Store) (cut.Info, error) {
	cuts, err := cut.List(ctx, store)
	if err != nil {
		return cut.Info{}, err
	}
	return cut.Select(cuts, time.Time{})
}

// nextCut waits for a consistent cut that has everything that has happened so far.
func nextCut(t *testing.T, store objectstore.Store) (info cut.Info) {
	t.Helper()
	now := time.Now()
	harness.Eventually(t, timeout, "the next cut", func() bool {
		info, _ = newestCut(t.Context(), store)
		return info.Time.After(now)
	})
	return info
}
