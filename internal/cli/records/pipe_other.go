//go:build !linux

package records

import (
	"context"
	"io"
)

// awaitPipeReader does nothing, because only Linux reports the unread bytes of a pipe to its writer.
func awaitPipeReader(context.Context, io.Writer) error { return nil }
