//go:build integration

package cli

import (
	"bytes"
	"context"
	"flag"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/spf13/cobra"
	"go.uber.org/goleak"
)

var update = flag.Bool("update", false, "write the golden files of this package")

func TestMain(m *testing.M) {
	flag.Parse()
	goleak.VerifyTestMain(m)
}

// startBroker starts a broker behind a fault-injecting proxy.
func startBroker(t *testing.T) *nodetest.Proxy {
	t.Helper()
	return nodetest.Start(t).Proxy()
}

// unreachable returns an address that refuses connections. It is the local end of an open
// connection, so a parallel test cannot bind it.
func unreachable(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.LocalAddr().String()
}

// now is the commands' clock: an hour after the first record of stocked.
var now = time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)

// result is what a command did.
type result struct {
	out, err string
	code     int
}

// root is a root with the client commands, as cmd/broker makes it.
func root(o Options) *cobra.Command {
	c := command.Group("broker", "", "", Commands(o)...)
	command.Finish(c)
	return c
}

// runCtx runs a command line with its clock stopped at now. b may be nil.
func runCtx(ctx context.Context, t *testing.T, b *nodetest.Proxy, now time.Time, stdin string, args ...string) result {
	t.Helper()
	env := map[string]string{}
	if b != nil {
		env["SKEIN_BROKER"] = b.URL
	}
	return runWithVariables(ctx, env, now, stdin, args...)
}

func runWithVariables(ctx context.Context, env map[string]string, now time.Time, stdin string, args ...string) result {
	var out, errs bytes.Buffer
	c := root(Options{
		In: strings.NewReader(stdin), Out: &out, Err: &errs, Now: func() time.Time { return now },
		Getenv: func(name string) string { return env[name] }, Terminal: func(any) bool { return false },
	})
	c.SetArgs(args)
	c.SetOut(&out)
	c.SetErr(&errs)
	err := c.ExecuteContext(ctx)
	if err != nil {
		errs.WriteString("broker: " + err.Error() + "\n")
	}
	return result{out.String(), errs.String(), command.ExitCode(err)}
}

func run(t *testing.T, b *nodetest.Proxy, stdin string, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return runCtx(ctx, t, b, now, stdin, args...)
}

// mustRun is run that wants exit code 0 and gives stdout.
func mustRun(t *testing.T, b *nodetest.Proxy, stdin string, args ...string) string {
	t.Helper()
	r := run(t, b, stdin, args...)
	if r.code != 0 {
		t.Fatalf("broker %s: exit code %d\n%s", strings.Join(args, " "), r.code, r.err)
	}
	return r.out
}

// mustRunAt is like mustRun, for commands that compare their clock with the broker's.
func mustRunAt(t *testing.T, b *nodetest.Proxy, now time.Time, args ...string) string {
	t.Helper()
	r := runCtx(t.Context(), t, b, now, "", args...)
	if r.code != 0 {
		t.Fatalf("broker %s: exit code %d\n%s", strings.Join(args, " "), r.code, r.err)
	}
	return r.out
}

// golden compares text with a file in testdata.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name+".golden")
	if *update {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("%v (make it with -update)", err)
	}
	if got != string(want) {
		t.Errorf("%s differs from what was printed:\n--- want\n%s--- got\n%s", path, want, got)
	}
}

// mask replaces the ids and times that a broker generates.
func mask(s string) string {
	s = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`).ReplaceAllString(s, "UUID")
	return regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z`).ReplaceAllString(s, "TIME")
}

// brokerEnv returns an environment in which only SKEIN_BROKER is set.
func brokerEnv(addr string) func(string) string {
	return func(name string) string { return map[string]string{"SKEIN_BROKER": addr}[name] }
}
