package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ErrInterrupted means that a signal stopped a command before it finished.
var ErrInterrupted = errors.New("interrupted")

// ErrDrift means that a check found differences between a cluster and its configuration files.
var ErrDrift = errors.New("the cluster differs from the configuration")

// ExitCode returns the exit code for a command's error: 0 for nil, 2 for a usage error, 3 for
// ErrDrift, 130 for ErrInterrupted and 1 otherwise.
func ExitCode(err error) int {
	var usage *usageError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &usage):
		return 2
	case errors.Is(err, ErrDrift):
		return 3
	case errors.Is(err, ErrInterrupted):
		return 130
	}
	return 1
}

// Explain adds a hint on what to do next, if the kind of error suggests one. what names the subject
// of the request, such as "topic orders".
func Explain(err error, what string) error {
	var conn *apiclient.ConnError
	var rejected *apiclient.Error
	switch {
	case err == nil:
		return nil
	case apiclient.IsTLSFailure(err):
		return fmt.Errorf("%w\nCheck that the broker uses TLS, that --ca-file holds its CA, and that its certificate names this host", err)
	case errors.As(err, &conn) && !conn.Sent:
		return fmt.Errorf("%w\nStart a broker with 'broker dev', or set its address with --broker HOST:PORT or SKEIN_BROKER", err)
	case errors.Is(err, context.Canceled):
		return ErrInterrupted
	case errors.As(err, &rejected):
		if cause := outageCause(rejected); cause != "" {
			return fmt.Errorf("%s: %s\nDetail: %w", what, summarizeOutage(rejected, cause), err)
		}
		if hint := hintFor(rejected, what); hint != "" {
			return fmt.Errorf("%s: %w\n%s", what, err, hint)
		}
		return fmt.Errorf("%s: %w", what, err)
	}
	return err
}

// outageCause returns "" unless a response reports an outage with a known cause.
func outageCause(e *apiclient.Error) string {
	if e.Status != http.StatusServiceUnavailable && e.Status != http.StatusGatewayTimeout {
		return ""
	}
	return apiclient.OutageCause(e.Detail)
}

func summarizeOutage(e *apiclient.Error, cause string) string {
	if e.Status == http.StatusGatewayTimeout && e.Method != http.MethodGet {
		return "outcome unknown because " + cause + "; see 'broker cluster status', and check whether the change was applied before you repeat it"
	}
	return "unavailable because " + cause + "; retry shortly, and check 'broker cluster status'"
}

func hintFor(e *apiclient.Error, what string) string {
	kind, name, _ := strings.Cut(what, " ")
	hasTopic := kind == "group" || kind == "queue" || kind == "schedule"
	if hasTopic && e.Reason == "unknown-topic" {
		kind, name = "topic", "NAME"
	}
	switch e.Status {
	case http.StatusUnauthorized:
		return "Check your credentials: --user with --password-file, --token-file, --cert-file or --context"
	case http.StatusForbidden:
		return "See 'broker whoami'; an administrator can grant access with 'broker acls add'"
	case http.StatusNotFound:
		switch kind {
		case "topic":
			return fmt.Sprintf("See 'broker topics list', or create it with 'broker topics create %s'", name)
		case "group", "queue", "schedule":
			return "See 'broker " + kind + "s list'"
		case "transaction":
			return "See 'broker transactions list --all'"
		}
	case http.StatusUnprocessableEntity:
		if !strings.HasPrefix(e.Path, "/registry/") {
			return "The idempotency key was used with different input or flags; use a new key"
		}
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		switch e.Reason { // waiting does not help with these
		case topology.ReasonStandby:
			return "This cluster is a standby: send the command to the source cluster, or see 'broker link status'"
		case topology.ReasonStoreMismatch: // the error names its remedy
			return ""
		}
		return "Retry shortly, and check 'broker cluster status'"
	case http.StatusInsufficientStorage:
		return "Space is short: 'broker cluster status' names the disk and its largest topics. Lower a retention ('broker topics config'), delete a topic or add space"
	case http.StatusMisdirectedRequest:
		return "Another broker is the leader: add it with --broker HOST:PORT,HOST:PORT"
	case http.StatusInternalServerError:
		return "Internal broker error: see the broker's log"
	}
	return ""
}

// ErrNothingChanged ends the report of a command that found mistakes before its first change.
var ErrNothingChanged = errors.New("nothing was changed")

// CheckEach calls check for every item, so that a command reports all mistakes before it acts.
func CheckEach[T any](items []T, check func(T) error) (failed error) {
	for _, item := range items {
		err := check(item)
		failed = errors.Join(failed, err)
		if _, unreachable := errors.AsType[*apiclient.ConnError](err); unreachable {
			break
		}
	}
	if failed != nil {
		return errors.Join(failed, ErrNothingChanged)
	}
	return nil
}

func FirstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
