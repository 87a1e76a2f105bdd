package command

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
)

// Env is the process that a command runs in: its standard streams, environment variables and clock.
// Results go to Out, and notes, warnings and progress to Err. The methods that write to Err are safe
// for concurrent use.
type Env struct {
	In       io.Reader
	Out, Err io.Writer
	Getenv   func(string) string
	Now      func() time.Time
	Terminal func(any) bool // reports whether In, Out or Err is a terminal

	warned    sync.Map   // keys of the warnings already printed
	errMu     sync.Mutex // guards writes to Err, and hasStatus
	hasStatus bool       // the last line of Err is a status line
}

// Notef prints an informational line to Err.
func (env *Env) Notef(format string, args ...any) {
	env.errMu.Lock()
	defer env.errMu.Unlock()
	env.clearStatus()
	fmt.Fprintf(env.Err, format+"\n", args...)
}

// Warn prints a warning to Err, unless the same text has been printed before.
func (env *Env) Warn(text string) { env.WarnOnce(text, text) }

// WarnOnce prints only the first warning with a given key.
func (env *Env) WarnOnce(key, text string) {
	if _, repeated := env.warned.LoadOrStore(key, true); !repeated {
		env.Notef("Warning: %s", text)
	}
}

// Status prints a line that the next write to Err erases; "" only erases. Err must be a terminal
// unless line is "".
func (env *Env) Status(line string) {
	env.errMu.Lock()
	defer env.errMu.Unlock()
	env.clearStatus()
	if env.hasStatus = line != ""; env.hasStatus {
		fmt.Fprint(env.Err, line)
	}
}

func (env *Env) clearStatus() {
	if env.hasStatus {
		fmt.Fprint(env.Err, "\r\x1b[K")
		env.hasStatus = false
	}
}

// PrintJSON prints v to Out as indented JSON.
func (env *Env) PrintJSON(v any) error {
	enc := json.NewEncoder(env.Out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// PrintResult prints the result of a command to Out: v if asJSON is set, and otherwise text.
func (env *Env) PrintResult(asJSON bool, v any, text string) error {
	if asJSON {
		return env.PrintJSON(v)
	}
	return env.PrintText(text, "")
}

// PrintText prints text to Out, and then a warning about it to Err, unless that is empty.
func (env *Env) PrintText(text, warning string) error {
	_, err := io.WriteString(env.Out, text)
	if warning != "" {
		env.Notef("Warning: %s", warning)
	}
	return err
}

// Open opens an input file; "-" is stdin.
func (env *Env) Open(name string) (io.ReadCloser, error) {
	if name == "-" {
		return io.NopCloser(env.In), nil
	}
	return os.Open(name)
}

// InputName returns the name of an input file for messages.
func InputName(name string) string {
	if name == "-" {
		return "stdin"
	}
	return name
}

// MaxInput limits an input line or a whole input file, in bytes. It is the default of
// max-request-bytes.
const MaxInput = 16 << 20

// ReadSecret reads a file, or for "-" one line of stdin. The remaining input stays unread.
func (env *Env) ReadSecret(name string) (string, error) {
	if name != "-" {
		return apiclient.ReadSecret(name)
	}
	if env.Terminal(env.In) {
		return "", errors.New("stdin is a terminal, which would display the secret; use a pipe or a file")
	}
	var line []byte
	for b := make([]byte, 1); len(line) <= apiclient.MaxSecretBytes; line = append(line, b[0]) {
		if _, err := io.ReadFull(env.In, b); err == io.EOF || b[0] == '\n' {
			break
		} else if err != nil {
			return "", fmt.Errorf("read a secret from stdin: %w", err)
		}
	}
	text, err := units.DecodeText(line)
	if err != nil {
		return "", fmt.Errorf("read a secret from stdin: %w", err)
	}
	secret := strings.TrimSuffix(string(text), "\r")
	if secret == "" || len(line) > apiclient.MaxSecretBytes {
		return "", fmt.Errorf("expected a secret of 1 to %d bytes on stdin", apiclient.MaxSecretBytes)
	}
	return secret, nil
}

// CanAsk reports whether a user is at a terminal to answer a question.
func (env *Env) CanAsk() bool { return env.Terminal(env.In) && env.Terminal(env.Err) }

// Confirm asks a yes-or-no question and returns an error unless the user agrees. It asks nothing if
// yes is set. Without a terminal, it returns an error that has the question.
func (env *Env) Confirm(ctx context.Context, yes bool, question string) error {
	if yes {
		return nil
	}
	if !env.CanAsk() {
		return fmt.Errorf("there is no terminal to ask on, so pass --yes to confirm:\n%s", question)
	}
	fmt.Fprintf(env.Err, "%s [y/N] ", question)
	answers := make(chan string, 1)
	go func() { // a terminal read cannot be canceled, so this may last until the process exits
		answer, _ := bufio.NewReader(env.In).ReadString('\n')
		answers <- answer
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(env.Err)
		return fmt.Errorf("%w: no changes were made", ErrInterrupted)
	case answer := <-answers:
		if word := strings.ToLower(strings.TrimSpace(answer)); word == "y" || word == "yes" {
			return nil
		}
		if !strings.HasSuffix(answer, "\n") {
			fmt.Fprintln(env.Err)
		}
		return errors.New("canceled; enter y or pass --yes to confirm")
	}
}

// YesFlag adds --yes, which confirms in advance, to a command that may call Confirm.
func YesFlag(c *cobra.Command, yes *bool) {
	c.Flags().BoolVarP(yes, "yes", "y", false, "do not ask for confirmation; required without a terminal")
}

// WarnUnused warns about a flag that was given but has no effect in this use of the command.
func (env *Env) WarnUnused(c *cobra.Command, name, when string) {
	if c.Flags().Changed(name) {
		env.Warn(fmt.Sprintf("--%s has no effect %s", name, when))
	}
}

// Every calls f at each interval, from another goroutine, with the time since Every was called. stop
// returns once f is no longer running.
func Every(interval time.Duration, f func(elapsed time.Duration)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	began := time.Now()
	running.Go(func() {
		for tick := time.Tick(interval); ; {
			select {
			case <-tick:
				f(time.Since(began))
			case <-ctx.Done():
				return
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

// ReadFile reads an input file of up to MaxInput bytes; "-" is stdin. kind describes the file in errors.
func (env *Env) ReadFile(name, kind string) ([]byte, error) {
	f, err := env.Open(name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", kind, err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, MaxInput+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", kind, err)
	}
	if len(text) > MaxInput {
		return nil, fmt.Errorf("%s: %s is larger than %s", InputName(name), kind, units.FormatSize(MaxInput))
	}
	return text, nil
}
