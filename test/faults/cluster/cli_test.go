//go:build cluster

package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestCommandLineOverTheLossOfABroker: lines that are produced while a broker dies are each stored once, in the order of their key,
// whether they go to one broker or to a proxy in front of all; and both ways to consume print each once.
func TestCommandLineOverTheLossOfABroker(t *testing.T) {
	whole := t // of the cluster: brokers end with the test that started them
	c := harness.StartCluster(t, harness.ClusterOptions{})
	c.WaitWhole(t, time.Minute)
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	proxy := harness.StartRoundRobin(t, c.Hosts...).Host
	const lines, keys = 40_000, 50
	for i, way := range []struct{ name, broker string }{{"one", c.Hosts[0]}, {"proxy", proxy}} {
		t.Run(way.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			broker := func(in io.Reader, args ...string) string {
				var out, errs bytes.Buffer
				cmd := exec.CommandContext(ctx, binary, append(args, "--broker", way.broker)...)
				cmd.Stdin, cmd.Stdout, cmd.Stderr = in, &out, &errs
				if err := cmd.Run(); err != nil {
					t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, errs.String())
				}
				return out.String()
			}
			victim := 1 + i
			in, to := io.Pipe()
			go func() {
				for n := range lines {
					if n == lines/2 {
						c.Kill(victim)
					}
					fmt.Fprintf(to, "k%d=%d\n", n%keys, n)
				}
				to.Close()
			}()
			topic := "lines-" + way.name
			broker(in, "produce", topic, "-K", "=", "--retry-for", "1m")
			c.Start(whole, victim)
			c.WaitWhole(t, time.Minute)
			for _, args := range [][]string{{"consume", topic}, {"consume", topic, "--group", "g"}} {
				last, seen := map[string]int{}, map[string]bool{}
				for record := range strings.FieldsSeq(broker(nil, append(args, "--format", `%k=%v\n`)...)) {
					key, value, _ := strings.Cut(record, "=")
					var n int
					if _, err := fmt.Sscan(value, &n); err != nil || seen[record] || n < last[key] {
						t.Fatalf("%s: %q after %d, seen before: %v", args, record, last[key], seen[record])
					}
					last[key], seen[record] = n, true
				}
				if len(seen) != lines {
					t.Errorf("%s: %d of %d lines", args, len(seen), lines)
				}
			}
		})
	}
}
