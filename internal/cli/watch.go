package cli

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

// view is how a command shows what it sees: once, or again and again.
type view struct {
	json  bool
	watch bool
	every time.Duration
}

func (v *view) flags(c *cobra.Command, every time.Duration) {
	c.Flags().BoolVar(&v.json, "json", false, "print JSON; with --watch, one line per change")
	c.Flags().BoolVarP(&v.watch, "watch", "w", false, "refresh continuously; if output is not a terminal, print each change")
	c.Flags().Var(newDurationFlag(&v.every, every), "interval", "refresh interval for --watch")
}

// leastInterval is the shortest between two looks.
const leastInterval = 100 * time.Millisecond

// sight is what a command saw.
type sight struct {
	answer any          // for --json
	state  any          // what must differ to be told as a change
	text   func() error // prints it for people, to Out
}

// look shows what ask sees, once or until ctx ends. When the first look fails that is the error; later ones are tried again.
func (a *app) look(ctx context.Context, v view, ask func() (sight, error)) error {
	if v.every < leastInterval {
		return fmt.Errorf("invalid --interval %s: must be at least %s", formatDuration(v.every), formatDuration(leastInterval))
	}
	if !v.watch {
		s, err := ask()
		if err != nil {
			return err
		}
		if v.json {
			return a.printJSON(s.answer)
		}
		return s.text()
	}
	tick := time.NewTicker(v.every)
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
		case err != nil && firstLine(err) != failure:
			failure = firstLine(err)
			a.note("%s %s", a.Now().Format(time.TimeOnly), failure)
		case err == nil:
			if err := a.showAgain(v, s, failure == "" && reflect.DeepEqual(last, s.state)); err != nil {
				return err
			}
			last, failure = s.state, ""
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// showAgain shows s in the place of what was there before: on a terminal always, for the ages in it; elsewhere it is added, unless
// it is the same.
func (a *app) showAgain(v view, s sight, same bool) error {
	switch {
	case v.json && !same:
		return json.NewEncoder(a.Out).Encode(s.answer)
	case v.json || same && !a.Terminal(a.Out):
		return nil
	}
	out, head := a.Out, a.Now().Format(time.TimeOnly)+"\n"
	if a.Terminal(out) {
		head = "\x1b[H\x1b[2J" // to the corner, and clear
	}
	page := bytes.NewBufferString(head)
	a.Out = page // at once, so that nothing flickers
	err := s.text()
	a.Out = out
	if err != nil {
		return err
	}
	_, err = io.Copy(out, page)
	return err
}
