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

// The outcomes of failed lines.
const (
	notStored      = "not stored"
	outcomeUnknown = "outcome unknown"
)

// window holds the records in flight in input order, each until it and all earlier ones have
// completed. mu guards the fields below it.
type window struct {
	limit int

	mu      sync.Mutex
	changed *sync.Cond
	slots   []slot // slots[0] has the sequence number first
	first   int
	ended   bool // no more records will be added
}

// slot is a record in the window, and its result.
type slot struct {
	line      inputLine
	timestamp int64 // Unix milliseconds
	done      bool
	receipt   client.Receipt
	err       error
}

func newWindow(limit int) *window {
	w := &window{limit: limit}
	w.changed = sync.NewCond(&w.mu)
	return w
}

// add waits for a free slot and returns the record's sequence number.
func (w *window) add(line inputLine, timestamp int64) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.slots) >= w.limit {
		w.changed.Wait()
	}
	w.slots = append(w.slots, slot{line: line, timestamp: timestamp})
	return w.first + len(w.slots) - 1
}

// complete stores the result of record n.
func (w *window) complete(n int, receipt client.Receipt, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &w.slots[n-w.first]
	s.done, s.receipt, s.err = true, receipt, err
	if n == w.first {
		w.changed.Broadcast()
	}
}

// end signals that no more records will be added.
func (w *window) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	w.changed.Broadcast()
}

// take waits until the oldest record has completed, and removes the completed prefix. It returns no
// slots once the window has ended and is empty.
func (w *window) take(into []slot) []slot {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.slots) == 0 && !w.ended || len(w.slots) > 0 && !w.slots[0].done {
		w.changed.Wait()
	}
	n := 0
	for n < len(w.slots) && w.slots[n].done && n < maxTaken {
		n++
	}
	into = append(into[:0], w.slots[:n]...)
	w.slots = w.slots[n:]
	w.first += n
	w.changed.Broadcast()
	return into
}

// maxTaken bounds the slots that one take returns.
const maxTaken = 1024

// lineRange describes the lines from first to last.
func lineRange(first, last inputLine) string {
	switch {
	case first.file == last.file && first.number == last.number:
		return first.where()
	case first.file == last.file:
		return fmt.Sprintf("%s lines %d to %d", first.file, first.number, last.number)
	}
	return fmt.Sprintf("%s to %s", first.where(), last.where())
}

// maxFailures is the number of line ranges that an error lists.
const maxFailures = 10

// failures collects the lines that are not known to be stored. Consecutive lines with the same
// error form one range.
type failures struct {
	list    []failure
	more    int64 // failed lines beyond maxFailures ranges
	inRange bool  // the previous line failed
}

type failure struct {
	first, last inputLine
	state       string
	err         error
}

// add records the result of the next line. A stored line ends the current range.
func (f *failures) add(line inputLine, state string, err error) {
	if err == nil {
		f.inRange = false
		return
	}
	if n := len(f.list); f.inRange && n > 0 && f.more == 0 && f.list[n-1].state == state && f.list[n-1].err.Error() == err.Error() {
		f.list[n-1].last = line
		return
	}
	f.inRange = true
	if len(f.list) == maxFailures {
		f.more++
		return
	}
	f.list = append(f.list, failure{line, line, state, err})
}

// err returns nil if no line has failed.
func (f *failures) err() error {
	if len(f.list) == 0 {
		return nil
	}
	return &failedLines{*f}
}

// failedLines is the error of a run in which some lines failed.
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

// stateOf returns a failed record's outcome and the error to show for it. After a timeout, that
// includes the failure of the last attempt.
func (p *producer) stateOf(err error) (string, error) {
	if err == nil {
		return "", nil
	}
	state := notStored
	if errors.Is(err, client.ErrOutcomeUnknown) {
		state = outcomeUnknown
	}
	shown := command.ConvertError(err)
	var rejected *client.Error
	switch {
	case errors.Is(err, client.ErrClosed), errors.Is(err, context.Canceled):
		shown = command.ErrInterrupted
	case errors.As(err, &rejected) && apiclient.OutcomeOf(shown) == apiclient.Rejected:
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrOutcomeUnknown):
		shown = fmt.Errorf("gave up after %s: %w", command.FormatDuration(p.flags.retryFor), shown)
	}
	return state, shown
}
