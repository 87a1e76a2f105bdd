package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"time"

	"github.com/spf13/cobra"
)

// WatchFlags is how a command shows what it sees: once, or again and again.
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

// minInterval is the shortest between two looks.
const minInterval = 100 * time.Millisecond

// Snapshot is what a command saw.
type Snapshot struct {
	JSON  any          // for --json
	State any          // what must differ to be told as a change
	Print func() error // prints it for people, to Out
}

// Show shows what ask sees, once or until ctx ends. When the first look fails that is the error; later ones are tried again.
func (env *Env) Show(ctx context.Context, v WatchFlags, ask func() (Snapshot, error)) error {
	if v.interval < minInterval {
		return fmt.Errorf("invalid --interval %s: must be at least %s", FormatDuration(v.interval), FormatDuration(minInterval))
	}
	if !v.Watch {
		s, err := ask()
		if err != nil {
			return err
		}
		if v.json {
			return env.PrintJSON(s.JSON)
		}
		return s.Print()
	}
	tick := time.NewTicker(v.interval)
	defer tick.Stop()
	var last any
	failure := ""
	for {
		s, err := ask()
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
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// refresh shows s in the place of what was there before: on a terminal always, for the ages in it; elsewhere it is added, unless
// it is the same.
func (env *Env) refresh(v WatchFlags, s Snapshot, same bool) error {
	switch {
	case v.json && !same:
		return json.NewEncoder(env.Out).Encode(s.JSON)
	case v.json || same && !env.Terminal(env.Out):
		return nil
	}
	out, head := env.Out, env.Now().Format(time.TimeOnly)+"\n"
	if env.Terminal(out) {
		head = "\x1b[H\x1b[2J" // to the corner, and clear
	}
	page := bytes.NewBufferString(head)
	env.Out = page // at once, so that nothing flickers
	err := s.Print()
	env.Out = out
	if err != nil {
		return err
	}
	_, err = io.Copy(out, page)
	return err
}
