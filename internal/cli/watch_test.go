package cli

import (
	"context"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// What changes is shown again, a failure that goes on is told once, and only the first one ends the command.
func TestWatch(t *testing.T) {
	t.Parallel()
	steps := []any{1, 1, 2, errors.New("away\nhint"), errors.New("away\nhint"), 2, 2}
	for name, c := range map[string]struct {
		json, terminal bool
		out, err       string
	}{
		"a pipe":     {false, false, "00:00:00\n1\n00:00:02\n2\n00:00:05\n2\n", "00:00:03 away\n"},
		"JSON":       {true, false, "1\n2\n2\n", "00:00:03 away\n"},
		"a terminal": {false, true, strings.ReplaceAll("#1\n#1\n#2\n#2\n#2\n", "#", "\x1b[H\x1b[2J"), "00:00:03 away\n"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var out, errs strings.Builder
				a := &app{Options: Options{Out: &out, Err: &errs, Terminal: func(any) bool { return c.terminal }, Now: func() time.Time { return time.Now().UTC() }}}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				at := 0
				err := a.look(ctx, view{watch: true, json: c.json, every: time.Second}, func() (sight, error) {
					if at == len(steps) {
						cancel()
						return sight{}, ctx.Err()
					}
					step := steps[at]
					at++
					if err, failed := step.(error); failed {
						return sight{}, err
					}
					return sight{answer: step, state: step, text: func() error {
						_, err := io.WriteString(a.Out, map[any]string{1: "1\n", 2: "2\n"}[step])
						return err
					}}, nil
				})
				if err != nil || out.String() != c.out || errs.String() != c.err {
					t.Errorf("%v, printed %q, want %q; stderr %q, want %q", err, out.String(), c.out, errs.String(), c.err)
				}
			})
		})
	}
	b := stocked(t)
	if r := run(t, b, "", "groups", "lag", "nope", "--watch"); r.code != 1 || !strings.Contains(r.err, "See 'broker groups list'") {
		t.Errorf("a group that is not there: exit code %d, %q", r.code, r.err)
	}
}

// Ctrl-C at a question is an answer: nothing is done.
func TestInterruptedQuestion(t *testing.T) {
	t.Parallel()
	b := stocked(t)
	in, typing := io.Pipe()
	defer typing.Close()
	var errs strings.Builder
	c := root(Options{In: in, Out: io.Discard, Err: &errs, Getenv: brokerEnv(b.URL), Terminal: func(any) bool { return true }})
	c.SetArgs([]string{"topics", "delete", "orders"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.ExecuteContext(ctx); ExitCode(err) != 130 || b.Count("orders") == 0 {
		t.Errorf("%v, %d records left", err, b.Count("orders"))
	}
}

func TestWatchIgnoresHeartbeatsAndDiskUsage(t *testing.T) {
	state := func(tick, lag int64) core.ClusterInfo {
		replica := topology.ReplicaStatus{LastHeard: time.Unix(tick, 0), LagRecords: lag}
		return stableState(core.ClusterInfo{
			Ranges:  []topology.RangeStatus{{Replicas: []topology.ReplicaStatus{replica}}},
			Storage: core.StorageInfo{Free: tick, Bytes: tick},
		})
	}
	if !reflect.DeepEqual(state(1, 0), state(2, 0)) || reflect.DeepEqual(state(1, 0), state(1, 5)) {
		t.Error("only replica lag should count as a change")
	}
}
