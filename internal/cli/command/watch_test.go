package command

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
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
				env := &Env{Out: &out, Err: &errs, Terminal: func(any) bool { return c.terminal }, Now: func() time.Time { return time.Now().UTC() }}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				at := 0
				err := env.Show(ctx, WatchFlags{Watch: true, json: c.json, interval: time.Second}, func() (Snapshot, error) {
					if at == len(steps) {
						cancel()
						return Snapshot{}, ctx.Err()
					}
					step := steps[at]
					at++
					if err, failed := step.(error); failed {
						return Snapshot{}, err
					}
					return Snapshot{JSON: step, State: step, Text: map[any]string{1: "1\n", 2: "2\n"}[step]}, nil
				})
				if err != nil || out.String() != c.out || errs.String() != c.err {
					t.Errorf("%v, printed %q, want %q; stderr %q, want %q", err, out.String(), c.out, errs.String(), c.err)
				}
			})
		})
	}
}
