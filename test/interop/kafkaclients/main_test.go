//go:build kafka

package kafkaclients

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // a default: the clients mostly wait
	harness.Main(m)
}

// suite holds the clusters that all tests share.
type suite struct {
	broker      *harness.Broker
	addr        string // of broker's Kafka listener
	admin       *kadm.Client
	security    *harness.Security
	securedAddr string // of a cluster that requires a login, with or without TLS
}

func newSuite(t *testing.T, start func(testing.TB, harness.ClusterOptions) *harness.KafkaCluster) *suite {
	harness.Need(t, "curl", "kcat", "python3", "node", "npm")
	s := &suite{security: harness.NewSecurity(t)}
	open := start(t, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_DEFAULT_PARTITIONS": "4", // as kafka-python's tests expect
	}})
	s.broker, s.addr = open.Broker(0), open.Bootstrap[0]
	s.securedAddr = start(t, harness.ClusterOptions{Security: s.security, Env: map[string]string{
		"SKEIN_TLS_MODE": "optional", // franz-go's SCRAM tests do not use TLS
	}}).Bootstrap[0]
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.addr))
	check(t, err)
	t.Cleanup(cl.Close)
	s.admin = kadm.NewClient(cl)
	return s
}

//ci:gate defaults|examples
func TestClients(t *testing.T) {
	s := newSuite(t, harness.StartKafka)
	parallel(t, "franz-go", s.testFranzGo)
	parallel(t, "kafka-python", s.testKafkaPython)
	parallel(t, "defaults", s.testDefaults)
	parallel(t, "SCRAM", s.testSCRAM)
	parallel(t, "examples", s.testExamples)
}

func parallel(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		test(t)
	})
}

// command returns a command that is killed after the timeout, or when the test ends.
func command(t *testing.T, timeout time.Duration, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env, cmd.WaitDelay = os.Environ(), 5*time.Second
	return cmd
}

// output runs cmd, which must succeed, and returns its standard output.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// wantFailure requires that cmd exits by itself, with an error that contains want.
func wantFailure(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() <= 0 || !strings.Contains(string(out), want) {
		t.Errorf("%s: %v, want a failure with %q:\n%s", cmd, err, want, out)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
