package records

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

// What is known of lines that failed.
const (
	notStored     = "not stored"
	perhapsStored = "outcome unknown"
)

// window holds the lines that are sent, in their order, until they and all before them are answered.
type window struct {
	most int

	mu      sync.Mutex
	changed *sync.Cond // with mu
	slots   []slot     // under mu: slots[0] is line number first
	first   int
	ended   bool // under mu: no more are added
}

// slot is a line that was sent.
type slot struct {
	line      inputLine
	timestamp int64 // ms since the epoch
	answered  bool
	receipt   client.Receipt
	err       error
}

func newWindow(most int) *window {
	w := &window{most: most}
	w.changed = sync.NewCond(&w.mu)
	return w
}

// add takes a line in once there is room, and gives its number.
func (w *window) add(line inputLine, timestamp int64) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.slots) >= w.most {
		w.changed.Wait()
	}
	w.slots = append(w.slots, slot{line: line, timestamp: timestamp})
	return w.first + len(w.slots) - 1
}

// answer says what became of a line.
func (w *window) answer(n int, receipt client.Receipt, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &w.slots[n-w.first]
	s.answered, s.receipt, s.err = true, receipt, err
	if n == w.first {
		w.changed.Broadcast()
	}
}

// end says that no more lines come.
func (w *window) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	w.changed.Broadcast()
}

// take waits for answers to the first lines and takes them out; none: all are answered, and no more come.
func (w *window) take(into []slot) []slot {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.slots) == 0 && !w.ended || len(w.slots) > 0 && !w.slots[0].answered {
		w.changed.Wait()
	}
	n := 0
	for n < len(w.slots) && w.slots[n].answered && n < maxTaken {
		n++
	}
	into = append(into[:0], w.slots[:n]...)
	w.slots = w.slots[n:]
	w.first += n
	w.changed.Broadcast()
	return into
}

// maxTaken bounds what is taken at a time.
const maxTaken = 1024

// lineRange names the lines from first to last.
func lineRange(first, last inputLine) string {
	switch {
	case first.file == last.file && first.number == last.number:
		return first.where()
	case first.file == last.file:
		return fmt.Sprintf("%s lines %d to %d", first.file, first.number, last.number)
	}
	return fmt.Sprintf("%s to %s", first.where(), last.where())
}

// maxFailures is how many line ranges are told one by one.
const maxFailures = 10

// failures are the lines that are not known to be stored, those together that follow each other and failed alike.
type failures struct {
	list  []failure
	more  int64 // lines beyond them
	after bool  // the line before the next one failed too
}

type failure struct {
	first, last inputLine
	state       string
	err         error
}

// add takes the next line in: one that is stored ends a range.
func (f *failures) add(line inputLine, state string, err error) {
	if err == nil {
		f.after = false
		return
	}
	if n := len(f.list); f.after && n > 0 && f.more == 0 && f.list[n-1].state == state && f.list[n-1].err.Error() == err.Error() {
		f.list[n-1].last = line
		return
	}
	f.after = true
	if len(f.list) == maxFailures {
		f.more++
		return
	}
	f.list = append(f.list, failure{line, line, state, err})
}

// err is nil when there are none.
func (f *failures) err() error {
	if len(f.list) == 0 {
		return nil
	}
	return &failedLines{*f}
}

// failedLines is the error of a run of which some lines are not stored.
type failedLines struct{ failures }

func (e *failedLines) Error() string {
	var lines []string
	for _, f := range e.list {
		lines = append(lines, fmt.Sprintf("%s: %s: %v", lineRange(f.first, f.last), f.state, f.err))
	}
	if e.more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more lines were not acknowledged", e.more))
	}
	return strings.Join(lines, "\n")
}

func (e *failedLines) Unwrap() error { return e.list[0].err }

// stateOf tells what an error says of a record, and gives the error the form for people. A producer that has tried for long says
// so with what the last attempt met.
func (p *producer) stateOf(err error) (string, error) {
	if err == nil {
		return "", nil
	}
	state := notStored
	if errors.Is(err, client.ErrOutcomeUnknown) {
		state = perhapsStored
	}
	shown := plain(err)
	var refused *client.Error
	switch {
	case errors.Is(err, client.ErrClosed), errors.Is(err, context.Canceled):
		shown = command.ErrInterrupted
	case errors.As(err, &refused) && apiclient.OutcomeOf(shown) == apiclient.Rejected:
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrOutcomeUnknown):
		shown = fmt.Errorf("gave up after %s: %w", command.FormatDuration(p.flags.retryFor), shown)
	}
	return state, shown
}
