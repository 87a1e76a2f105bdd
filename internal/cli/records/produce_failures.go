package records

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
)

// The outcomes of failed lines.
const (
	notStored      = "not stored"
	outcomeUnknown = "outcome unknown"
)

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

// failures is the error that lists the lines that are not known to be stored. Consecutive lines with
// the same error form one range.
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
	return f
}

func (f *failures) Error() string {
	var lines []string
	for _, r := range f.list {
		lines = append(lines, fmt.Sprintf("%s: %s: %v", lineRange(r.first, r.last), r.state, r.err))
	}
	if f.more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more lines were not acknowledged", f.more))
	}
	return strings.Join(lines, "\n")
}

func (f *failures) Unwrap() error { return f.list[0].err }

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
