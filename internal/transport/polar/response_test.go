package polar

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// An unknown outcome takes precedence over its cause, which alone would mean "not written".
func TestErrorCodesOfUnreachableLeader(t *testing.T) {
	cause := fmt.Errorf("%w: the range leader is not responding", topology.ErrUnavailable)
	if code, text := encodeError(cause); code != codeRouting {
		t.Errorf("not sent: code %d, %s", code, text)
	}
	if code, text := encodeError(fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, cause)); code != codeServer || !strings.HasPrefix(text, "outcome unknown:") {
		t.Errorf("no response: code %d, %s", code, text)
	}
}
