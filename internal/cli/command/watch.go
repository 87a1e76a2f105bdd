package command

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/spf13/cobra"
)

// WatchFlags holds the --json, --watch and --interval flags of a command that uses [Env.Show].
type WatchFlags struct {
	json     bool
	Watch    bool
	interval time.Duration
}

func (v *WatchFlags) Register(c *cobra.Command, every time.Duration) {
	c.Flags().BoolVar(&v.json, "json", false, "print JSON; with --watch, one line per change")
	c.Flags().BoolVarP(&v.Watch, "watch", "w", false, "refresh continuously; if output is not a terminal, print each change")
	c.Flags().Var(DurationFlag(&v.interval, every), "interval", "refresh interval for --watch")
}

// minInterval is the lowest value of --interval.
const minInterval = 100 * time.Millisecond

// A Snapshot is one observation of the state that a command shows.
type Snapshot struct {
	JSON    any    // printed with --json
	State   any    // compared with the previous State to detect a change
	Text    string // printed without --json
	Warning string // printed to Err after Text; may be empty
}

// Show prints the result of fetch: once, or with --watch until ctx ends. Only a failure of the
// first fetch is returned; later ones are reported and retried.
func (env *Env) Show(ctx context.Context, v WatchFlags, fetch func() (Snapshot, error)) error {
	if v.interval < minInterval {
		return fmt.Errorf("invalid --interval %s: must be at least %s", FormatDuration(v.interval), FormatDuration(minInterval))
	}
	if !v.Watch {
		s, err := fetch()
		if err != nil {
			return err
		}
		if v.json {
			return env.PrintJSON(s.JSON)
		}
		return env.PrintText(s.Text, s.Warning)
	}
	tick := time.Tick(v.interval)
	var last any
	failure := ""
	for {
		s, err := fetch()
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && last == nil:
			return err
		case err != nil && FirstLine(err) != failure:
			failure = FirstLine(err)
			env.Notef("%s %s", env.Now().Format(time.TimeOnly), failure)
		case err == nil:
			if err := env.refresh(v, s, failure == "" && reflect.DeepEqual(last, s.State)); err != nil {
				return err
			}
			last, failure = s.State, ""
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
	}
}

// refresh prints one snapshot of --watch. A terminal is always redrawn, so that ages stay current.
// Other output is appended to, and only after a change.
func (env *Env) refresh(v WatchFlags, s Snapshot, same bool) error {
	switch {
	case v.json && !same:
		return json.NewEncoder(env.Out).Encode(s.JSON)
	case v.json || same && !env.Terminal(env.Out):
		return nil
	}
	head := env.Now().Format(time.TimeOnly) + "\n"
	if env.Terminal(env.Out) {
		head = "\x1b[H\x1b[2J" // move the cursor home and clear the screen
	}
	return env.PrintText(head+s.Text, s.Warning) // a single write avoids flicker
}
